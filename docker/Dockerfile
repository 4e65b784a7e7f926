# The Quoral image. Build and run it from the root of the repository:
#
#   docker build -f docker/Dockerfile -t quoral .
#   docker run --rm -p 127.0.0.1:2379:2379 -v quoral:/var/lib/quoral -e QUORAL_ALLOW_OPEN_MEMBER=true quoral
#
# docker/image builds the same image from programs that are already compiled. docker/compose.yaml starts three members.
# docker/compose.discovery.yaml adds workers, which use the image from `--target tasks`.
# If you cannot reach a registry, docker/base-image creates debian:bookworm-slim locally.

# Compiles the programs, and collects the Debian files that they need.
FROM debian:bookworm-slim AS build
LABEL quoral.stage=build
RUN apt-get update -qq \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
        gcc libc6-dev cmake ninja-build pkg-config libczmq-dev libzmq3-dev libnghttp2-dev libprotobuf-c-dev \
        protobuf-c-compiler protobuf-compiler libmd-dev libssl-dev libcrypt-dev libyaml-dev libjansson-dev libldns-dev libleveldb-dev liblz4-dev zlib1g-dev \
        libsodium-dev busybox ca-certificates \
    && apt-get clean
WORKDIR /quoral
COPY CMakeLists.txt CMakePresets.json ./
COPY cmake cmake
COPY base base
COPY messages messages
COPY net net
COPY store store
COPY actors actors
COPY server server
COPY client client
COPY cli cli
RUN cmake --preset release -DQUORAL_TESTS=OFF \
    && cmake --build --preset release --target quorald quoralctl quoralutl example_task_worker example_task_dispatcher \
        example_task_reports
COPY docker docker
COPY packaging packaging
RUN docker/image-root /image build/release tasks

# The image of a member. docker/image also uses this stage and the following ones.
FROM scratch AS member
COPY --from=build /image/root /
COPY --from=build --chown=2379:2379 /image/owned /var/lib
ENV PATH=/usr/local/bin:/usr/bin:/usr/sbin HEALTH_SOCKET=quoral-health QUORAL_PACKAGED=true CHECK_DATA_MOUNT=true
# Numeric IDs let Kubernetes verify that the user is not root.
USER 2379:2379
WORKDIR /var/lib/quoral
VOLUME /var/lib/quoral
EXPOSE 2379 2380 2381 2382
# The container is healthy if the member can serve a linearizable read, which requires a quorum. The check uses a
# dedicated socket, so it works with any listen address, TLS settings and authentication.
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s --retries=3 \
    CMD ["quorald", "--health"]
ENTRYPOINT ["quoral-entrypoint"]

# Adds the example workers and the dispatcher for docker/compose.discovery.yaml.
FROM member AS tasks
LABEL quoral.stage=tasks
COPY --from=build /image/tasks /

# The last stage is the default target of `docker build`.
FROM member
