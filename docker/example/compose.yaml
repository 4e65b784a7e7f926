x-member: &member
  image: ${QUORAL_IMAGE:-quoral} # an upgrade sets this variable in .env
  pull_policy: never
  restart: unless-stopped
  entrypoint: quoral-secure-entrypoint # generates the secret at the first start
  environment:
    QUORAL_JOIN: quoral1,quoral2,quoral3
    QUORAL_SECRET: /var/lib/quoral-secret/cluster.secret
    QUORAL_CREDENTIALS: /var/lib/quoral-secret/cluster.secret # for quoralctl
    QUORAL_BACKUP_DIR: /var/lib/quoral-backups

x-program: &program
  build:
    context: .
    args:
      QUORAL_IMAGE: ${QUORAL_IMAGE:-quoral}
  restart: unless-stopped
  depends_on:
    credentials:
      condition: service_completed_successfully

services:
  quoral1:
    <<: *member
    volumes:
      - quoral1:/var/lib/quoral
      - secret:/var/lib/quoral-secret
      - ${QUORAL_BACKUPS:-quoral-backups}:/var/lib/quoral-backups

  quoral2:
    <<: *member
    volumes:
      - quoral2:/var/lib/quoral
      - secret:/var/lib/quoral-secret
      - ${QUORAL_BACKUPS:-quoral-backups}:/var/lib/quoral-backups

  quoral3:
    <<: *member
    volumes:
      - quoral3:/var/lib/quoral
      - secret:/var/lib/quoral-secret
      - ${QUORAL_BACKUPS:-quoral-backups}:/var/lib/quoral-backups

  # Writes each program's credentials to that program's volume, and exits.
  credentials:
    image: ${QUORAL_IMAGE:-quoral}
    pull_policy: never
    entrypoint: quoral-credentials
    user: root # new volumes belong to root
    depends_on:
      - quoral1
      - quoral2
      - quoral3
    environment:
      QUORAL_ENDPOINTS: quoral1:2379,quoral2:2379,quoral3:2379
      QUORAL_PROGRAMS: |
        worker --serve resize
        caller --call resize
        subscriber --read /config/ --read /flags/
    volumes:
      - secret:/var/lib/quoral-secret:ro
      - worker:/credentials/worker
      - caller:/credentials/caller
      - subscriber:/credentials/subscriber

  worker:
    <<: *program
    command: python3 worker.py
    stop_grace_period: 10m # at least your longest job plus 10 seconds
    volumes:
      - worker:/credentials:ro

  caller:
    <<: *program
    command: python3 caller.py
    volumes:
      - caller:/credentials:ro

  subscriber:
    <<: *program
    command: python3 subscriber.py
    volumes:
      - subscriber:/credentials:ro

volumes:
  quoral1:
  quoral2:
  quoral3:
  quoral-backups:
  secret:
  worker:
  caller:
  subscriber:
