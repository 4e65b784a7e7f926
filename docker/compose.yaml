# Builds the image and runs a three-member cluster: `docker compose -f docker/compose.yaml up` (or docker-compose).
# `down` keeps the data. `down --volumes` deletes the data and the backups. See docs/guides/containers.md.
#
# The members' ports and settings are in members.yaml. That file is separate because compose.discovery.yaml extends it
# too, and Compose v1 cannot extend a service that has depends_on.

x-member: &member
  depends_on: [member-image]
  pull_policy: never

services:
  # Compose runs one build for each service that has a build section, even if they share an image. So only this service
  # has one, and it starts no container. The image is never pulled, because anyone could publish one with its name.
  member-image:
    image: ${QUORAL_IMAGE:-quoral}
    pull_policy: never
    build:
      context: ..
      dockerfile: docker/Dockerfile
    network_mode: none
    deploy:
      replicas: 0

  quoral1:
    <<: *member
    extends: {file: members.yaml, service: quoral1}

  quoral2:
    <<: *member
    extends: {file: members.yaml, service: quoral2}

  quoral3:
    <<: *member
    extends: {file: members.yaml, service: quoral3}

  replica:
    <<: *member
    extends: {file: members.yaml, service: replica}

networks:
  cluster:

volumes:
  quoral1:
  quoral2:
  quoral3:
  backups:
