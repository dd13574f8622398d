# The images of the other Dockerfiles, compiled from this tree by Docker alone. Compose builds them when they are missing.
# The caches need BuildKit: with Docker before 23, set DOCKER_BUILDKIT=1.
ARG BUILDER=rust:1.95-bookworm

FROM $BUILDER AS source
RUN apt-get update && apt-get install --yes --no-install-recommends iproute2 libclang-dev rsync
WORKDIR /source
COPY . .

# The lock lets one build run at a time, so that each can count on the available memory.
FROM source AS build
RUN --mount=type=cache,id=trireme,target=/cache,sharing=locked \
    deploy/docker/build.sh trireme && deploy/docker/context.sh /cache/target/release/trireme /base

FROM scratch AS trireme
COPY --from=build --chown=65532:65532 /base/image/ /
USER 65532:65532
ENV TRIREME_DEV_BIND=0.0.0.0
ENTRYPOINT ["/trireme"]

FROM source AS chaos-build
RUN --mount=type=cache,id=trireme,target=/cache,sharing=locked \
    deploy/docker/build.sh jepsen && deploy/docker/chaos-context.sh /cache/target/release/chaos /chaos

FROM scratch AS chaos
COPY --from=chaos-build /chaos/image/ /
ENV TRIREME_BIN=/trireme
WORKDIR /project
ENTRYPOINT ["/bin/chaos", "--in-docker"]

FROM source AS node-tools
RUN deploy/node-tools.sh /tools && deploy/docker/node-context.sh /tools /node

FROM trireme AS node
COPY --from=node-tools /node/image/ /
USER 0:0
ENTRYPOINT ["/bin/node-start.sh"]
