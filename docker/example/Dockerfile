ARG QUORAL_IMAGE=quoral
FROM $QUORAL_IMAGE AS library

FROM debian:bookworm-slim
RUN apt-get update -qq \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends python3-zmq \
    && apt-get clean
COPY --from=library /python /opt/quoral-python
ENV PYTHONPATH=/opt/quoral-python PYTHONUNBUFFERED=1
ENV QUORAL_CREDENTIALS=/credentials/quoral.creds QUORAL_SECURE_WORKERS=true
WORKDIR /app
COPY --chown=1000 *.py ./
# As process 1, Python ignores SIGTERM unless the program handles it.
STOPSIGNAL SIGINT
USER 1000
