x-member: &member
  image: quoral
  restart: unless-stopped
  entrypoint: quoral-secure-entrypoint # generates the secret at the first start
  environment:
    QUORAL_JOIN: quoral1,quoral2,quoral3
    QUORAL_SECRET: /var/lib/quoral-secret/cluster.secret
    QUORAL_CREDENTIALS: /var/lib/quoral-secret/cluster.secret # for quoralctl
x-program: &program
  build: .
  restart: unless-stopped
  depends_on: {credentials: {condition: service_completed_successfully}}
  environment:
    QUORAL_CREDENTIALS: /credentials/quoral.creds
    QUORAL_SECURE_WORKERS: "true"
services:
  quoral1: {<<: *member, volumes: [quoral1:/var/lib/quoral, secret:/var/lib/quoral-secret]}
  quoral2: {<<: *member, volumes: [quoral2:/var/lib/quoral, secret:/var/lib/quoral-secret]}
  quoral3: {<<: *member, volumes: [quoral3:/var/lib/quoral, secret:/var/lib/quoral-secret]}
  credentials:
    image: quoral
    entrypoint: quoral-credentials
    user: root # new volumes belong to root
    depends_on: [quoral1, quoral2, quoral3]
    environment:
      QUORAL_ENDPOINTS: quoral1:2379,quoral2:2379,quoral3:2379
      QUORAL_PROGRAMS: |
        worker --serve resize
        caller --call resize
        subscriber --read /config/ --read /flags/
    volumes: [secret:/var/lib/quoral-secret:ro,
              worker:/credentials/worker, caller:/credentials/caller, subscriber:/credentials/subscriber]
  worker:
    <<: *program
    command: python3 worker.py
    volumes: [worker:/credentials:ro]
  caller:
    <<: *program
    command: python3 caller.py
    volumes: [caller:/credentials:ro]
  subscriber:
    <<: *program
    command: python3 subscriber.py
    volumes: [subscriber:/credentials:ro]
volumes: {quoral1: {}, quoral2: {}, quoral3: {}, secret: {}, worker: {}, caller: {}, subscriber: {}}
