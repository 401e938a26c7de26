# Alert rules for Prometheus. Test them with: promtool test rules tests/alerts.yml
#
# No rule uses `up`, because a member that was scaled away may remain a scrape target. The leader knows which nodes should run.
groups:
  - name: raft
    rules:
      - alert: RaftAllMembersDown
        # Without members there are no metrics, so compare with the past. `absent` takes over once that is forgotten.
        expr: |
          (group by (cluster) (last_over_time(raft_is_leader[1d])) unless on (cluster) raft_is_leader)
            or on () absent(raft_is_leader)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: 'No member responds to scrapes. Check that the nodes run, and that Prometheus can reach them.'}
      - alert: RaftNoLeader
        expr: sum by (cluster) (raft_is_leader) < 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: 'No member is the active leader. Run `raft status --all`, on the leader if there is one.'}
      - alert: RaftCannotCommit
        # A node that is joining, or that was removed, may have nothing to complain about. So the leader's report is enough.
        expr: |
          min by (cluster) (raft_log_cannot_commit) == 1
            or max by (cluster) (raft_log_cannot_commit and raft_is_leader == 1) == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: Writes cannot commit. `raft status` names the cause.}
      - alert: RaftTwoLeaders
        # Scrapes before and after a leadership transfer can briefly show two leaders.
        expr: sum by (cluster) (raft_is_leader) > 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: 'Two members act as leader. Check whether a node is scraped twice, or two clusters have the same name.'}
      - alert: RaftSecondCluster
        expr: max by (cluster) (raft_other_cluster) == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: A member hears a second cluster of the same name. `raft members` names one of its nodes.}
      - alert: RaftReplicasDiffer
        expr: max by (cluster) (raft_differing_members) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: Members hold different states. `raft compare` names them.}
      - alert: RaftCondition
        # Every lasting problem of a node is a condition, so this covers those without a rule of their own. A removed node harms nobody.
        expr: max by (cluster, node, condition) (raft_condition unless on (cluster, node) raft_condition{condition="removed"} == 1) == 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: A node has a lasting problem. `raft status` on that node names the remedy.}
      - alert: RaftConditionMoves
        # A condition that follows the leadership or the clients, such as program_down, may never last on one node. So this looks for one
        # that lasts in the cluster, although it has recently ended on a node. A slow rollout moves the excluded ones.
        expr: |
          max by (cluster, condition) (
            raft_condition{condition!~"stopping|waiting|cannot_commit|member_impaired|voters_unreachable"}
              unless on (cluster, node) raft_condition{condition="removed"} == 1
          ) == 1 and on (cluster, condition) resets(raft_condition[30m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: A lasting problem moves from node to node. `raft members` names the remedy.}
      - alert: RaftProgramSurvived
        expr: max by (cluster, node) (raft_condition{condition="program_survived"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: 'A node could not kill its program, so two instances may run. Its log names the processes.'}
      - alert: RaftVoterMissing
        # Healing removes the voter first, so RaftVoterDown does not count it. Only the leader's view is certain to be current.
        expr: max by (cluster) (raft_missing_voters and raft_is_leader == 1) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'A permanent voter has lost its disk and has not regained its vote. Start it, and read its `raft status`.'}
      - alert: RaftVoterDown
        expr: max by (cluster) ((raft_quorum_voters - raft_quorum_reachable_voters) and raft_is_leader == 1) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: 'The leader does not hear from a voter. `raft members` names it. Start it, or replace its host.'}
      - alert: RaftVotersCannotReachEachOther
        expr: max by (cluster, node) (raft_unreachable_voters) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A follower does not hear a voter that the leader hears, so a failure of the leader may stop the cluster. Check their network.
      - alert: RaftOneFailureLeft
        # A cluster of one or two voters never tolerates a failure, so that alone is no reason for an alert.
        expr: |
          max by (cluster) (
            (raft_quorum_reachable_voters <= floor(raft_quorum_voters / 2) + 1) < raft_quorum_voters and raft_is_leader == 1
          )
        for: 5m
        labels: {severity: warning}
        annotations: {summary: The next failure of a voter stops the cluster. `raft members` names the voters to bring back.}
      - alert: RaftMemberBehind
        expr: min by (cluster, member) (raft_log_caught_up and on (cluster, node) raft_is_leader == 1) < 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: 'A member lags behind the leader. Check its disk and its link, or reduce the load.'}
      - alert: RaftDiskFull
        expr: min by (cluster, node) (raft_log_has_room) < 1
        labels: {severity: warning}
        annotations: {summary: 'A disk has no space for more entries. Enlarge it, free space on it, or delete data in small parts.'}
      - alert: RaftCannotExport
        expr: max by (cluster, node) (raft_log_cannot_export) == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: A node could not copy its database for a member that needs it. `raft status` names the cause.}
      - alert: RaftStoreNearlyFull
        expr: max by (cluster) (raft_kv_memory_bytes / raft_kv_memory_limit_bytes) > 0.9
        for: 1m
        labels: {severity: warning}
        annotations: {summary: 'The store is near the memory limit at which it refuses writes. Raise the limit, or delete keys.'}
      - alert: RaftCertificateExpiring
        expr: min by (cluster, node) (raft_kv_certificate_expiry_timestamp_seconds) - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations: {summary: The store's certificate expires within 14 days. Replace its files on each node.}
      - alert: RaftUpgradeUnfinished
        # Until it ends, new commands wait, and states are compared only among members of the same version. The range bridges
        # a restart, which would otherwise begin the day anew.
        expr: |
          count by (cluster) (count_values by (cluster) ("supported", last_over_time(raft_supported_version[10m]))) > 1
          or count by (cluster) (count by (cluster, version) (last_over_time(raft_build_info[10m]))) > 1
        for: 1d
        labels: {severity: warning}
        annotations: {summary: 'The members have run binaries of different versions for a day. Finish the upgrade, or roll it back.'}
      - alert: RaftUnsettled
        # A rolling restart may move the leadership once for each voter.
        expr: max by (cluster) (increase(raft_leader_changes_total[10m])) > max by (cluster) (raft_quorum_voters) + 1
        labels: {severity: warning}
        annotations: {summary: The leader changes often. The logs of the former leaders say why.}
      - alert: RaftMisconfigured
        expr: |
          sum by (cluster, node, reason) (increase(
            raft_datagrams_dropped_total{reason=~"other_timing|other_voters|other_cluster|cloned_id|unknown_key|unauthentic"}[5m]
          )) > 0
        labels: {severity: warning}
        annotations: {summary: A node drops datagrams whose sender has another configuration or key. The event `dropped` in its log names the sender.}
