# Adds ZeroMQ clients to compose.tls.yaml, using the CURVE keys that `quoral-compose keys` creates. As in compose.yaml,
# the pub/sub port has the same number on the host and in the container.

x-environment: &environment
  QUORAL_NATIVE_CURVE_SECRET_KEY: /certificates/native_secret
  QUORAL_NATIVE_CURVE_ALLOWED_KEYS: /certificates/native-clients

services:
  quoral1:
    environment:
      <<: *environment
      QUORAL_LISTEN_PUBLISH_URLS: tcp://0.0.0.0:${QUORAL_PUBLISH_PORT1:-12382},tcp://[::]:2382

  quoral2:
    environment:
      <<: *environment
      QUORAL_LISTEN_PUBLISH_URLS: tcp://0.0.0.0:${QUORAL_PUBLISH_PORT2:-22382},tcp://[::]:2382

  quoral3:
    environment:
      <<: *environment
      QUORAL_LISTEN_PUBLISH_URLS: tcp://0.0.0.0:${QUORAL_PUBLISH_PORT3:-32382},tcp://[::]:2382

  replica:
    environment:
      <<: *environment
      QUORAL_LISTEN_PUBLISH_URLS: tcp://0.0.0.0:2382
