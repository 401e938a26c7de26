# Three members, and two more that start only when they are named. docs/reference/packages.md shows how to create the image and the two secrets.

# Compose's own `secrets` mounts single files, which hides a file that an editor or `mv` has replaced.
x-secrets: &secrets ./secrets:/run/secrets:ro

x-member: &member
  image: ${IMAGE:-raft}
  command: [node, --auto, --auto-scale, 30s]
  environment:
    # The bootstrap nodes. Each member derives its id and address from its host name, also if it is not listed.
    RAFT_PEER: 1=raft1:7400,2=raft2:7400,3=raft3:7400
    RAFT_LISTEN: 0.0.0.0:7400
    RAFT_KEY_FILE: /run/secrets/key
    RAFT_KV: 0.0.0.0:6379
    RAFT_KV_PASSWORD_FILE: /run/secrets/password
    RAFT_HTTP: 0.0.0.0:7401
    RAFT_HTTP_PUBLIC: "true"
  restart: unless-stopped
  # With `raft exec`, this must exceed --stop-timeout by 5 s on every voter.
  stop_grace_period: 15s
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
  raft4:
    <<: *member
    hostname: raft4
    volumes: ["raft4:/var/lib/raft", *secrets]
    profiles: [extra]
  raft5:
    <<: *member
    hostname: raft5
    volumes: ["raft5:/var/lib/raft", *secrets]
    profiles: [extra]

volumes:
  raft1:
  raft2:
  raft3:
  raft4:
  raft5:
