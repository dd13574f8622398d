# One member, in place of a service with etcd's image. Keep that service's command, environment and volume.
services:
  etcd:
    image: ${TRIREME_IMAGE:-trireme:dev}
    # As in etcd's image: root owns the data that it wrote, and the command names the program.
    user: "0"
    entrypoint: []
    # etcd's image keeps its data here unless --data-dir is an absolute path.
    working_dir: /var/lib/etcd
    healthcheck:
      test: ["CMD", "/trireme", "health", "--etcd=127.0.0.1:2379"]
      interval: 30s
      start_period: 60s

    command: /usr/local/bin/etcd --data-dir=/etcd-data --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://etcd:2379
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["etcd-data:/etcd-data"]

volumes:
  etcd-data:
