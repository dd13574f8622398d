# The images of Dockerfile and node.Dockerfile, compiled from this tree by Docker alone. Compose builds them when they are missing.
ARG BUILDER=rust:1.95-bookworm

FROM $BUILDER AS build
WORKDIR /source
COPY . .
RUN ./x build && deploy/docker/context.sh target/release/trireme /base && rm -rf target

FROM scratch AS trireme
COPY --from=build --chown=65532:65532 /base/image/ /
USER 65532:65532
ENV TRIREME_DEV_BIND=0.0.0.0
ENTRYPOINT ["/trireme"]

FROM build AS node-tools
RUN deploy/node-tools.sh /tools && deploy/docker/node-context.sh /tools /node

FROM trireme AS node
COPY --from=node-tools /node/image/ /
USER 0:0
ENTRYPOINT ["/bin/node-start.sh"]
