# The `build` script prepares these files.
FROM scratch
COPY raft /usr/bin/raft
COPY LICENSE-APACHE LICENSE-MIT /usr/share/doc/raft/
# A new volume takes its owner from this directory.
COPY --chown=65532:65532 state /var/lib/raft
USER 65532:65532
ENV RAFT_STATE_DIR=/var/lib/raft
# For `raft restore -`. There is no /tmp.
ENV TMPDIR=/var/lib/raft
VOLUME /var/lib/raft
EXPOSE 7400/udp 7400/tcp 7401 6379
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s CMD ["/usr/bin/raft", "wait", "--ready", "--timeout=2s"]
ENTRYPOINT ["/usr/bin/raft"]
CMD ["node", "--auto"]
