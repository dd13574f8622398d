FROM golang:1.26-bookworm AS build
COPY api/client/go /source/api/client/go
COPY docs/examples/fleet /source/docs/examples/fleet
RUN CGO_ENABLED=0 go -C /source/docs/examples/fleet build -o /controller

FROM scratch AS controller
COPY --from=build /controller /
CMD ["/controller"]

FROM python:3.13-slim AS worker
COPY api/proto/proto /source/api/proto/proto
COPY api/client/python /source/api/client/python
RUN pip install --no-cache-dir /source/api/client/python
COPY docs/examples/fleet/worker.py /
CMD ["python3", "/worker.py"]
