# Enables TLS with certificate files for the members in compose.yaml. Without a CA of your own, prefer
# compose.secure.yaml.
#
#   docker compose -f docker/compose.yaml -f docker/compose.tls.yaml up
#
# `docker/quoral-compose keys` creates the certificates. To use your own, set QUORAL_CERTIFICATES to a directory with
# quoral1/member.crt, member.key and ca.crt, and so on, readable by user 2379. Do either before the first `up`. Read
# replicas need quoral-replica/, with a certificate for `replica` and `*.docker_cluster` (the Compose network).
#
# The ZeroMQ ports stay closed without compose.native.yaml, which `quoral-compose keys --native CLIENT...` adds to an
# existing setup. To revoke a client's CURVE key, delete certificates/quoral*/native-clients/CLIENT. A later
# `keys CLIENT` creates a new key pair. The client's certificates stay valid until you revoke them too, as described in
# docs/guides/tls.md.

x-environment: &environment
  QUORAL_ALLOW_OPEN_JOIN: "" # joining requires a certificate for one of the allowed host names
  QUORAL_LISTEN_PEER_URLS: https://0.0.0.0:2380
  QUORAL_PEER_CERT_FILE: /certificates/member.crt
  QUORAL_PEER_KEY_FILE: /certificates/member.key
  QUORAL_PEER_TRUSTED_CA_FILE: /certificates/ca.crt
  QUORAL_PEER_CERT_ALLOWED_HOSTNAME: ${QUORAL_PEER_CERT_ALLOWED_HOSTNAME:-quoral1,quoral2,quoral3,replica}
  QUORAL_LISTEN_CLIENT_URLS: https://0.0.0.0:2379
  QUORAL_CERT_FILE: /certificates/member.crt
  QUORAL_KEY_FILE: /certificates/member.key
  QUORAL_TRUSTED_CA_FILE: /certificates/ca.crt
  QUORAL_CLIENT_CERT_AUTH: "true" # the client certificate identifies the user
  QUORAL_LISTEN_PUBLISH_URLS: none
  # For quoralctl in the container.
  QUORALCTL_ENDPOINTS: https://localhost:2379
  QUORALCTL_CACERT: /certificates/ca.crt
  QUORALCTL_CERT: /certificates/member.crt
  QUORALCTL_KEY: /certificates/member.key

services:
  quoral1:
    environment:
      <<: *environment
      QUORAL_INITIAL_ADVERTISE_PEER_URLS: https://quoral1:2380
      QUORAL_ADVERTISE_CLIENT_URLS: https://quoral1:2379
    volumes:
      - ${QUORAL_CERTIFICATES:-./certificates}/quoral1:/certificates:ro

  quoral2:
    environment:
      <<: *environment
      QUORAL_INITIAL_ADVERTISE_PEER_URLS: https://quoral2:2380
      QUORAL_ADVERTISE_CLIENT_URLS: https://quoral2:2379
    volumes:
      - ${QUORAL_CERTIFICATES:-./certificates}/quoral2:/certificates:ro

  quoral3:
    environment:
      <<: *environment
      QUORAL_INITIAL_ADVERTISE_PEER_URLS: https://quoral3:2380
      QUORAL_ADVERTISE_CLIENT_URLS: https://quoral3:2379
    volumes:
      - ${QUORAL_CERTIFICATES:-./certificates}/quoral3:/certificates:ro

  replica:
    environment:
      <<: *environment
      SCHEME: https
    volumes:
      - ${QUORAL_CERTIFICATES:-./certificates}/quoral-replica:/certificates:ro
