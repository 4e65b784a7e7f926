# A three-member cluster. Start it with `docker compose -f docker/compose.yaml up` (or docker-compose); in a clone, that
# builds the image first. `down` keeps the data. `down --volumes` deletes the data and the backups.
#
#                     from the host                    from other containers
#   gRPC and HTTP     127.0.0.1:12379, 22379, 32379    quoral1:2379, quoral2:2379, quoral3:2379
#   ZeroMQ requests   127.0.0.1:12381, 22381, 32381    quoral1:2381, quoral2:2381, quoral3:2381
#   ZeroMQ pub/sub    127.0.0.1:12382, 22382, 32382    quoral1:12382, quoral2:22382, quoral3:32382
#
# The pub/sub port must have the same number on the host and in the container, because clients learn that number from
# the member. A member that has lost its volume rejoins at the next `up`, and `up --scale replica=2` adds read replicas.
# See docs/guides/containers.md.

x-member: &member
  image: ${QUORAL_IMAGE:-quoral}
  restart: unless-stopped
  networks:
    - cluster
  read_only: true
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true

x-join: &join
  QUORAL_JOIN: quoral1,quoral2,quoral3
  QUORAL_ALLOW_OPEN_JOIN: "true" # every container on the network `cluster` may join

# Each member writes a daily backup to the volume `backups` and keeps the last seven. To use another disk instead, set
# QUORAL_BACKUPS to a directory that user 2379 can write to.
x-environment: &environment
  <<: *join
  QUORAL_BACKUP_DIR: /var/lib/quoral-backups
  # Only for `quoral-compose restore`, and for images before 0.10.0, which ignore QUORAL_JOIN and would otherwise start
  # three separate clusters.
  QUORAL_INITIAL_CLUSTER: quoral1=http://quoral1:2380,quoral2=http://quoral2:2380,quoral3=http://quoral3:2380
  QUORAL_INITIAL_CLUSTER_TOKEN: quoral-compose
  QUORAL_INITIAL_CLUSTER_STATE: ${QUORAL_INITIAL_CLUSTER_STATE:-new}

services:
  quoral1:
    <<: *member
    build: # only here, because Compose runs one build for each service, even if they share an image
      context: ..
      dockerfile: docker/Dockerfile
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

  # Read replicas. Each has an anonymous volume, and a client port on the host that Docker chooses.
  replica:
    <<: *member
    deploy:
      replicas: ${QUORAL_REPLICAS:-0}
    environment:
      <<: *join
      SCHEME: http
    ports:
      - 127.0.0.1::2379
    # A container's host name changes whenever Compose recreates it. Docker's DNS has its stable name, CONTAINER.NETWORK.
    command:
      - sh
      - -ec
      - |
        host=$$(nslookup $$(hostname -i) | sed -n 's/.*name = //p' | head -1)
        : "$${host:?cannot find the name of this container in DNS}"
        exec quoral-entrypoint --replica --name "$${host%%.*}" \
            --initial-advertise-peer-urls "$$SCHEME://$$host:2380" --advertise-client-urls "$$SCHEME://$$host:2379"

networks:
  cluster:

volumes:
  quoral1:
  quoral2:
  quoral3:
  backups:
