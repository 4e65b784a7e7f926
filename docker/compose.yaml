# A three-member cluster. Start it with `docker compose -f docker/compose.yaml up` (or docker-compose); in a clone, that
# builds the image first. `down` keeps the data. `down --volumes` deletes the data and the backups.
#
#                     from the host                    from other containers
#   gRPC and HTTP     127.0.0.1:12379, 22379, 32379    quoral1:2379, quoral2:2379, quoral3:2379
#   ZeroMQ requests   127.0.0.1:12381, 22381, 32381    quoral1:2381, quoral2:2381, quoral3:2381
#   ZeroMQ pub/sub    127.0.0.1:12382, 22382, 32382    quoral1:12382, quoral2:22382, quoral3:32382
#
# The pub/sub port must have the same number on the host and in the container, because clients learn that number from
# the member. docs/guides/containers.md explains this, and how to replace a member that has lost its volume.

x-member: &member
  image: ${QUORAL_IMAGE:-quoral}
  build:
    context: ..
    dockerfile: docker/Dockerfile
  restart: unless-stopped
  networks:
    - cluster
  read_only: true
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true

# Each member writes a daily backup to the volume `backups` and keeps the last seven. To use another disk instead, set
# QUORAL_BACKUPS to a directory that user 2379 can write to.
x-environment: &environment
  QUORAL_BACKUP_DIR: /var/lib/quoral-backups
  QUORAL_INITIAL_CLUSTER: quoral1=http://quoral1:2380,quoral2=http://quoral2:2380,quoral3=http://quoral3:2380
  QUORAL_INITIAL_CLUSTER_TOKEN: quoral-compose
  QUORAL_INITIAL_CLUSTER_STATE: ${QUORAL_INITIAL_CLUSTER_STATE:-new}

services:
  quoral1:
    <<: *member
    environment:
      <<: *environment
      QUORAL_NAME: quoral1
      QUORAL_INITIAL_ADVERTISE_PEER_URLS: http://quoral1:2380
      QUORAL_ADVERTISE_CLIENT_URLS: http://quoral1:2379
      QUORAL_LISTEN_PUBLISH_URLS: tcp://0.0.0.0:${QUORAL_PUBLISH_PORT1:-12382}
    ports:
      - 127.0.0.1:${QUORAL_PORT1:-12379}:2379
      - 127.0.0.1:${QUORAL_NATIVE_PORT1:-12381}:2381
      - 127.0.0.1:${QUORAL_PUBLISH_PORT1:-12382}:${QUORAL_PUBLISH_PORT1:-12382}
    volumes:
      - quoral1:/var/lib/quoral
      - ${QUORAL_BACKUPS:-backups}:/var/lib/quoral-backups

  quoral2:
    <<: *member
    environment:
      <<: *environment
      QUORAL_NAME: quoral2
      QUORAL_INITIAL_ADVERTISE_PEER_URLS: http://quoral2:2380
      QUORAL_ADVERTISE_CLIENT_URLS: http://quoral2:2379
      QUORAL_LISTEN_PUBLISH_URLS: tcp://0.0.0.0:${QUORAL_PUBLISH_PORT2:-22382}
    ports:
      - 127.0.0.1:${QUORAL_PORT2:-22379}:2379
      - 127.0.0.1:${QUORAL_NATIVE_PORT2:-22381}:2381
      - 127.0.0.1:${QUORAL_PUBLISH_PORT2:-22382}:${QUORAL_PUBLISH_PORT2:-22382}
    volumes:
      - quoral2:/var/lib/quoral
      - ${QUORAL_BACKUPS:-backups}:/var/lib/quoral-backups

  quoral3:
    <<: *member
    environment:
      <<: *environment
      QUORAL_NAME: quoral3
      QUORAL_INITIAL_ADVERTISE_PEER_URLS: http://quoral3:2380
      QUORAL_ADVERTISE_CLIENT_URLS: http://quoral3:2379
      QUORAL_LISTEN_PUBLISH_URLS: tcp://0.0.0.0:${QUORAL_PUBLISH_PORT3:-32382}
    ports:
      - 127.0.0.1:${QUORAL_PORT3:-32379}:2379
      - 127.0.0.1:${QUORAL_NATIVE_PORT3:-32381}:2381
      - 127.0.0.1:${QUORAL_PUBLISH_PORT3:-32382}:${QUORAL_PUBLISH_PORT3:-32382}
    volumes:
      - quoral3:/var/lib/quoral
      - ${QUORAL_BACKUPS:-backups}:/var/lib/quoral-backups

networks:
  cluster:

volumes:
  quoral1:
  quoral2:
  quoral3:
  backups:
