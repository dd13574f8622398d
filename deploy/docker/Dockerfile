# The binary and the libraries that it is linked with, and nothing else. `./x image` lays the context out under target/image.
FROM scratch
COPY --chown=65532:65532 image/ /
USER 65532:65532
ENV TRIREME_DEV_BIND=0.0.0.0
ENTRYPOINT ["/trireme"]
