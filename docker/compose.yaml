# Three members in containers. `docker compose -f docker/compose.yaml up` (or docker-compose) starts them, and in a
# clone builds their image first. From this machine they are reached on 127.0.0.1:12379, 22379 and 32379, from
# containers on the network as quoral1:2379 and so on. `down` keeps the data, `down --volumes` deletes it, and the
# backups with it.
#
# Native clients (docs/reference/protocol.md): 127.0.0.1:12381 and so on from here, quoral1:2381 from containers. A
# client looks for events on the host it has reached the member at, at the port that the member tells. So that port is
# the same on both sides, 12382 and so on; --advertise-publish-urls would tell both kinds of clients one address, which
# only one of them can reach.
#
# To replace a member whose volume is lost: `member remove` its id, `member add` it again, and start it with
# QUORAL_INITIAL_CLUSTER_STATE=existing in the environment: ... up -d quoral3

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

# Each member writes a backup into the volume once a day, and keeps seven (docs/guides/recovery.md). QUORAL_BACKUPS
# names a directory on another disk instead, which user 2379 may write.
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
