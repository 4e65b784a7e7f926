# Builds the programs with this clone's Python library. Your own project does not need this file.
services:
  worker: &clone
    build: {context: ../.., dockerfile: docker/example/Dockerfile}
  caller: *clone
  subscriber: *clone
