# Three members. ../docs/install.md shows how to create the image and the two secrets.

# Compose's own `secrets` mounts single files, which hides a file that an editor or `mv` has replaced.
x-secrets: &secrets ./secrets:/run/secrets:ro

x-member: &member
  image: ${IMAGE:-raft}
  command: [node, --auto]
  environment:
    # Each member derives its id from its host name.
    RAFT_PEER: 1=raft1:7400,2=raft2:7400,3=raft3:7400
    RAFT_LISTEN: 0.0.0.0:7400
    RAFT_KEY_FILE: /run/secrets/key
    RAFT_KV: 0.0.0.0:6379
    RAFT_KV_PASSWORD_FILE: /run/secrets/password
    RAFT_HTTP: 0.0.0.0:7401
    RAFT_HTTP_PUBLIC: "true"
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]

services:
  raft1:
    <<: *member
    hostname: raft1
    volumes: ["raft1:/var/lib/raft", *secrets]
  raft2:
    <<: *member
    hostname: raft2
    volumes: ["raft2:/var/lib/raft", *secrets]
  raft3:
    <<: *member
    hostname: raft3
    volumes: ["raft3:/var/lib/raft", *secrets]

volumes:
  raft1:
  raft2:
  raft3:
