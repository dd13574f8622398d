# The images of the other Dockerfiles, compiled from this tree by Docker alone. Compose builds them when they are missing.
ARG BUILDER=rust:1.95-bookworm
ARG GO_BUILDER=golang:1.26-bookworm

FROM $BUILDER AS source
RUN apt-get update && apt-get install --yes --no-install-recommends iproute2 rsync
WORKDIR /source
COPY . .
# The stage `chaos` needs jepsen.
ARG PACKAGE=trireme
ENV PACKAGE=$PACKAGE

# Only BuildKit has cache mounts, and only it sets BUILDOS. ONBUILD hides them from the classic builder.
FROM source AS compiler
ONBUILD RUN deploy/docker/build.sh

# The lock lets one build run at a time, so that each can count on the available memory.
FROM source AS compiler-cached
ONBUILD RUN --mount=type=cache,id=trireme,target=/cache,sharing=locked deploy/docker/build.sh

FROM compiler${BUILDOS:+-cached} AS build

FROM scratch AS trireme
COPY --from=build --chown=65532:65532 /base/image/ /
USER 65532:65532
ENV TRIREME_DEV_BIND=0.0.0.0
ENTRYPOINT ["/trireme"]

FROM scratch AS chaos
COPY --from=build /base/image/ /
ENV TRIREME_BIN=/trireme
WORKDIR /project
ENTRYPOINT ["/bin/chaos", "--in-docker"]

FROM $GO_BUILDER AS node-tools
COPY deploy deploy
RUN deploy/node-tools.sh /tools "" pinned && deploy/docker/node-context.sh /tools /node

FROM trireme AS node
COPY --from=node-tools /node/image/ /
USER 0:0
ENTRYPOINT ["/bin/node-start.sh"]
