# The cluster of compose.yaml, with encryption and authentication on every port:
#
#   docker compose -f docker/compose.secure.yaml up -d
#
# The first start generates the cluster secret in the volume `secret`. It gives full access, so mount it in no other
# service. Give your programs credentials instead (docs/guides/containers.md).

x-secure: &secure
  entrypoint: quoral-secure-entrypoint
  environment:
    QUORAL_SECRET: &secret /var/lib/quoral-secret/cluster.secret
    QUORALCTL_CREDENTIALS: *secret # quoralctl in a member's container acts as root
    QUORAL_ALLOW_OPEN_JOIN: ""
    QUORAL_EXTRA_NAMES: replica,${QUORAL_ADDRESSES:-localhost}
    SCHEME: https
  volumes:
    - secret:/var/lib/quoral-secret

services:
  quoral1:
    <<: *secure
    extends: {file: compose.yaml, service: quoral1}
  quoral2:
    <<: *secure
    extends: {file: compose.yaml, service: quoral2}
  quoral3:
    <<: *secure
    extends: {file: compose.yaml, service: quoral3}
  replica:
    <<: *secure
    extends: {file: compose.yaml, service: replica}

networks:
  cluster:

volumes:
  quoral1:
  quoral2:
  quoral3:
  backups:
  secret:
