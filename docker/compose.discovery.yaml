# Service discovery at work: the three members of compose.yaml, four workers, a dispatcher that spreads a hundred tasks a
# second over whichever workers there are, and three workers for tasks that recur, of which each belongs to one of them
# at a time. From the root of the repository, with `docker compose` or
# `docker-compose`:
#
#   docker-compose -f docker/compose.discovery.yaml up -d --build
#   docker-compose -f docker/compose.discovery.yaml logs -f dispatcher
#
# And in a second terminal, with any container's id as the name of its worker:
#
#   docker-compose -f docker/compose.discovery.yaml up -d --scale worker=6                  more of them, or fewer
#   docker kill ID                                                                          its tasks go to others
#   docker-compose -f docker/compose.discovery.yaml exec quoral1 quoralctl service drain tasks ID    it gets no more
#   docker-compose -f docker/compose.discovery.yaml restart quoral1 quoral2 quoral3         tasks go on meanwhile
#   docker-compose -f docker/compose.discovery.yaml stop dispatcher                         its last line: lost 0
#
#   docker-compose -f docker/compose.discovery.yaml exec quoral1 quoralctl service shards reports    who does what recurs
#   docker-compose -f docker/compose.discovery.yaml exec quoral1 \
#       quoralctl put /config/reports/period_ms 100 --applied-by reports                    ends when all keep to it
#
# A killed worker is gone within its TTL of 5 s. If at least three, and more than half of the workers, expire together,
# they stay as suspects for up to two minutes (docs/guides/services.md, "When most expire at once").
#
# The programs are in client/examples: task_worker.c, which knows nothing of Quoral, task_dispatcher.c, task_reports.c.

x-tasks: &tasks
  image: ${QUORAL_TASKS_IMAGE:-quoral-tasks}
  build:
    context: ..
    dockerfile: docker/Dockerfile
    target: tasks
  networks:
    - cluster
  # What the image has for members: neither a volume nor the health of one is wanted here.
  tmpfs:
    - /var/lib/quoral
  healthcheck:
    disable: true
  read_only: true
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  # To drain, or to wait for the last answers.
  stop_grace_period: 20s

services:
  quoral1:
    extends:
      file: compose.yaml
      service: quoral1

  quoral2:
    extends:
      file: compose.yaml
      service: quoral2

  quoral3:
    extends:
      file: compose.yaml
      service: quoral3

  worker:
    <<: *tasks
    scale: 4
    # One that has drained ends with 0, and stays away.
    restart: on-failure
    command:
      - sh
      - -c
      - >-
        exec quoralctl service run --native-endpoints=quoral1:2381,quoral2:2381,quoral3:2381
        --name=tasks --instance=$$(uname -n) --addr=tcp://$$(uname -n):5555 --ttl=5 --drain=3s
        -- example_task_worker tcp://0.0.0.0:5555

  dispatcher:
    <<: *tasks
    restart: on-failure
    command: example_task_dispatcher quoral1:2381,quoral2:2381,quoral3:2381 tasks 100

  reporter:
    <<: *tasks
    scale: 3
    restart: on-failure
    command:
      - sh
      - -c
      - exec example_task_reports quoral1:2381,quoral2:2381,quoral3:2381 reports $$(uname -n)

networks:
  cluster:

volumes:
  quoral1:
  quoral2:
  quoral3:
  backups:
