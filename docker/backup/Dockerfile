# The Quoral image with rclone, for compose.backup.yaml. The follower must run each upload itself, because it reports a
# file as copied only when the upload has succeeded.
ARG QUORAL_IMAGE=quoral

FROM debian:bookworm-slim AS rclone
LABEL quoral.stage=rclone
RUN apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends rclone

FROM $QUORAL_IMAGE
COPY --from=rclone /usr/bin/rclone /usr/bin/
COPY --from=rclone /usr/share/doc/rclone/copyright /usr/share/doc/rclone/
HEALTHCHECK NONE
