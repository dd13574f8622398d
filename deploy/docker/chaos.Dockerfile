# The service `chaos`, from a harness that `./x image --chaos` compiled. It takes /trireme from the image under test when it starts.
FROM scratch
COPY image/ /
ENV TRIREME_BIN=/trireme
WORKDIR /project
ENTRYPOINT ["/bin/chaos", "--in-docker"]
