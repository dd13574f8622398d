# A node with real containers: Trireme's image with containerd, runc and nft. docs/start/compose.md names its privileges.
ARG BASE
FROM $BASE
COPY image/ /
USER 0:0
ENTRYPOINT ["/bin/node-start.sh"]
