# A service discovery demo. It runs the three members of compose.yaml, four workers, a dispatcher that spreads 100 tasks
# per second over the live workers, and three reporters that divide recurring tasks among themselves. Run it from the
# root of the repository, with `docker compose` or `docker-compose`:
#
#   export COMPOSE_FILE=docker/compose.discovery.yaml
#   docker compose up -d --build
#   docker compose logs -f dispatcher
#
# Then try these in a second terminal with the same COMPOSE_FILE. A worker's instance name is its container ID.
#
#   docker compose exec quoral1 quoralctl service list tasks       shows the workers
#   docker compose up -d --scale worker=6                          add or remove workers
#   docker kill ID                                                 other workers take over its tasks
#   docker compose exec quoral1 quoralctl service drain tasks ID   the worker gets no new tasks
#   docker compose restart quoral1 quoral2 quoral3                 tasks continue during the restart
#   docker compose stop dispatcher                                 its last log line reports "shed 0, lost 0"
#   RATE=1200 TIMEOUT_MS=1000 docker compose up -d --no-deps dispatcher
#                                                                  overload: "done" keeps rising, and the rest is shed
#   docker compose exec quoral1 quoralctl service shards reports   shows which reporter owns each recurring task
#   docker compose exec quoral1 quoralctl put /config/reports/period_ms 100 --applied-by reports
#                                                                  returns when all reporters have applied the change
#
# A killed worker is removed within its TTL of 5 s. If at least three workers expire together, and they are more than
# half of all workers, they stay listed as suspects for up to two minutes (docs/concepts/services.md).
#
# The programs are in client/examples: task_dispatcher.c sends through a pool (docs/concepts/pools.md), task_worker.c
# uses quoral_serve and rejects the one task in 50 that is invalid, and task_reports.c uses shards.

x-tasks: &tasks
  image: ${QUORAL_TASKS_IMAGE:-quoral-tasks}
  networks:
    - cluster
  # Override the image's data volume and health check, which only members need.
  tmpfs:
    - /var/lib/quoral
  healthcheck:
    disable: true
  read_only: true
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  # Time for a worker to drain, and for the dispatcher to receive the last responses.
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
    build:
      context: ..
      dockerfile: docker/Dockerfile
      target: tasks
    depends_on: [quoral1] # so that this build reuses the programs that quoral1's has compiled
    scale: 4
    # A drained worker exits with code 0 and is not restarted.
    restart: on-failure
    command:
      - sh
      - -c
      - exec example_task_worker quoral1:2381,quoral2:2381,quoral3:2381 tasks $$(uname -n) tcp://0.0.0.0:5555

  dispatcher:
    <<: *tasks
    restart: on-failure
    command: example_task_dispatcher quoral1:2381,quoral2:2381,quoral3:2381 tasks ${RATE:-100} ${TIMEOUT_MS:-15000}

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
