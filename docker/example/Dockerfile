# The example's programs. The build context is the root of the repository.
FROM debian:bookworm-slim
RUN apt-get update -qq \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends python3-zmq \
    && apt-get clean
WORKDIR /app
COPY client/python/src/quoral quoral
COPY docker/example/*.py ./
ENV PYTHONUNBUFFERED=1
# As process 1, Python ignores SIGTERM unless the program handles it.
STOPSIGNAL SIGINT
USER 1000
