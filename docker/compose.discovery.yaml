# A service discovery demo. It runs the secured cluster of compose.secure.yaml, four workers, a dispatcher that spreads
# 100 tasks per second over the live workers, and three reporters that divide recurring tasks among themselves. Each
# program has only its own credentials. Run it from the root of the repository:
#
#   export COMPOSE_FILE=docker/compose.discovery.yaml
#   docker compose build && docker compose up -d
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
#   docker compose down --volumes                                  deletes the demo's data and credentials
#
# A killed worker is removed within its TTL of 5 s. If at least three workers expire together, and they are more than
# half of all workers, they stay listed as suspects for up to two minutes (docs/concepts/services.md).
#
# The programs are in client/examples: task_dispatcher.c sends through a pool (docs/concepts/services.md), task_worker.c
# uses quoral_serve and rejects the one task in 50 that is invalid, and task_reports.c uses shards.

x-client: &client
  networks: [cluster]
  healthcheck: {disable: true} # the image's check is for members
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-tasks: &tasks
  <<: *client
  image: ${QUORAL_TASKS_IMAGE:-quoral-tasks}
  environment:
    QUORAL_CREDENTIALS: /var/lib/quoral/quoral.creds
  depends_on:
    credentials: {condition: service_completed_successfully}
  restart: on-failure # a drained worker exits with code 0
  stop_grace_period: 20s # for a worker to drain, and for the dispatcher to receive the last responses

services:
  # The demo has its own volumes, so that it neither secures nor deletes the data of compose.yaml.
  quoral1:
    extends: {file: compose.secure.yaml, service: quoral1}
    volumes:
      - demo1:/var/lib/quoral
      - demo-backups:/var/lib/quoral-backups
      - demo-secret:/var/lib/quoral-secret

  quoral2:
    extends: {file: compose.secure.yaml, service: quoral2}
    volumes:
      - demo2:/var/lib/quoral
      - demo-backups:/var/lib/quoral-backups
      - demo-secret:/var/lib/quoral-secret

  quoral3:
    extends: {file: compose.secure.yaml, service: quoral3}
    volumes:
      - demo3:/var/lib/quoral
      - demo-backups:/var/lib/quoral-backups
      - demo-secret:/var/lib/quoral-secret

  credentials:
    <<: *client
    image: ${QUORAL_IMAGE:-quoral}
    entrypoint: quoral-credentials
    depends_on: [quoral1, quoral2, quoral3]
    user: root # new volumes belong to root
    cap_add: [DAC_OVERRIDE] # the secret belongs to the members' user
    environment:
      QUORAL_ENDPOINTS: quoral1:2379,quoral2:2379,quoral3:2379
      QUORAL_PROGRAMS: |
        demo-worker --serve tasks
        demo-dispatcher --call tasks
        demo-reporter --serve reports --read /config/reports/ --readwrite /reports/
    volumes:
      - demo-secret:/var/lib/quoral-secret:ro
      - demo-worker:/credentials/demo-worker
      - demo-dispatcher:/credentials/demo-dispatcher
      - demo-reporter:/credentials/demo-reporter

  worker:
    <<: *tasks
    volumes: ["demo-worker:/var/lib/quoral:ro"]
    build: {context: .., dockerfile: docker/Dockerfile, target: tasks}
    scale: 4
    command: sh -c 'exec example_task_worker quoral1:2381,quoral2:2381,quoral3:2381 tasks $$HOSTNAME tcp://0.0.0.0:5555'

  dispatcher:
    <<: *tasks
    volumes: ["demo-dispatcher:/var/lib/quoral:ro"]
    command: example_task_dispatcher quoral1:2381,quoral2:2381,quoral3:2381 tasks ${RATE:-100} ${TIMEOUT_MS:-15000}

  reporter:
    <<: *tasks
    volumes: ["demo-reporter:/var/lib/quoral:ro"]
    scale: 3
    command: sh -c 'exec example_task_reports quoral1:2381,quoral2:2381,quoral3:2381 reports $$HOSTNAME'

networks:
  cluster:

volumes:
  demo1:
  demo2:
  demo3:
  demo-backups:
  demo-secret:
  demo-worker:
  demo-dispatcher:
  demo-reporter:
