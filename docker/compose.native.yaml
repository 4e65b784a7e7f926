# Native clients beside compose.tls.yaml: with CURVE keys, which `quoral-compose keys` makes. The port for events
# is the same on both sides, as in compose.yaml.

x-environment: &environment
  QUORAL_NATIVE_CURVE_SECRET_KEY: /certificates/native_secret
  QUORAL_NATIVE_CURVE_ALLOWED_KEYS: /certificates/native-clients

services:
  quoral1:
    environment:
      <<: *environment
      QUORAL_LISTEN_PUBLISH_URLS: tcp://0.0.0.0:${QUORAL_PUBLISH_PORT1:-12382}

  quoral2:
    environment:
      <<: *environment
      QUORAL_LISTEN_PUBLISH_URLS: tcp://0.0.0.0:${QUORAL_PUBLISH_PORT2:-22382}

  quoral3:
    environment:
      <<: *environment
      QUORAL_LISTEN_PUBLISH_URLS: tcp://0.0.0.0:${QUORAL_PUBLISH_PORT3:-32382}
