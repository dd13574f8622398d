# Three masters, two workers with simulated nodes, and a front door at https://127.0.0.1:6440. See docs/start/compose.md.
#
#   echo COMPOSE_PROFILES=five >> .env      # only for five masters
#   docker compose up -d
#   (umask 077; docker compose run --rm -T kubeconfig > compose.kubeconfig)

x-service: &service
  image: ${TRIREME_IMAGE:-trireme:dev}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  environment: &log {TRIREME_LOG: "${TRIREME_LOG:-info,openraft=error}"}
  dns_opt: &dns ["timeout:1", "attempts:3"] # Docker asks your DNS server for the name of a stopped container, and that may not answer.
  logging: &logging {driver: json-file, options: {max-size: 10m, max-file: "3"}}
  depends_on: &certified {certs: {condition: service_completed_successfully}}

# A variable without a value comes from your environment.
x-s3: &s3 {AWS_ACCESS_KEY_ID: null, AWS_SECRET_ACCESS_KEY: null, AWS_ENDPOINT_URL: null, AWS_REGION: null}

x-master: &master
  <<: *service
  environment: &settings
    <<: [*log, *s3]
    TRIREME_CLUSTER_ID: ${TRIREME_CLUSTER_ID:-compose}
    TRIREME_TOKEN: # Only a removed master needs one.
    TRIREME_LEVEL: # Only a downgrade needs one.
    TRIREME_DATA_DIR: /data/store
    TRIREME_TLS_DIR: /tls
    TRIREME_MEMBER_LIST_DIR: /backups # It must outlast the data volume.
    TRIREME_API_LISTEN: 0.0.0.0:6443
    TRIREME_PEER_LISTEN: 0.0.0.0:2380
    TRIREME_ETCD_LISTEN: https://0.0.0.0:2379
    TRIREME_BACKUP_TO: ${TRIREME_BACKUP_TO:-/backups}
    TRIREME_BACKUP_EVERY: ${TRIREME_BACKUP_EVERY:-6h}
    TRIREME_SHARED_MACHINE: "true"
  stop_grace_period: 15s
  # Frequent checks would cost more than the idle cluster. Failover does not depend on them.
  healthcheck: &health {test: [CMD, /trireme, health, --ca=/tls/ca.crt], interval: 30s, retries: 2, start_period: 60s}

# These found the cluster. Afterwards, any empty master joins through them.
x-founders: &founders {TRIREME_MEMBERS: "1=m1,m1:2380,m1:6443;2=m2,m2:2380,m2:6443;3=m3,m3:2380,m3:6443"}

services:
  # Masters go by `hostname`: `docker network connect` restores neither a service's name nor its address.
  m1:
    <<: *master
    hostname: m1
    command: server --name=m1
    environment: {<<: [*settings, *founders], TRIREME_ADVERTISE_ETCD: "https://127.0.0.1:${TRIREME_NET:-88}71"}
    networks: {trireme: {ipv4_address: "10.231.${TRIREME_NET:-88}.11"}}
    ports: ["127.0.0.1:${TRIREME_NET:-88}41:6443", "127.0.0.1:${TRIREME_NET:-88}71:2379"]
    volumes: ["m1-tls:/tls:ro", "m1-data:/data", "backups:/backups"]
  m2:
    <<: *master
    hostname: m2
    command: server --name=m2
    environment: {<<: [*settings, *founders], TRIREME_ADVERTISE_ETCD: "https://127.0.0.1:${TRIREME_NET:-88}72"}
    networks: {trireme: {ipv4_address: "10.231.${TRIREME_NET:-88}.12"}}
    ports: ["127.0.0.1:${TRIREME_NET:-88}42:6443", "127.0.0.1:${TRIREME_NET:-88}72:2379"]
    volumes: ["m2-tls:/tls:ro", "m2-data:/data", "backups:/backups"]
  m3:
    <<: *master
    hostname: m3
    command: server --name=m3
    environment: {<<: [*settings, *founders], TRIREME_ADVERTISE_ETCD: "https://127.0.0.1:${TRIREME_NET:-88}73"}
    networks: {trireme: {ipv4_address: "10.231.${TRIREME_NET:-88}.13"}}
    ports: ["127.0.0.1:${TRIREME_NET:-88}43:6443", "127.0.0.1:${TRIREME_NET:-88}73:2379"]
    volumes: ["m3-tls:/tls:ro", "m3-data:/data", "backups:/backups"]
  m4:
    <<: *master
    profiles: [five]
    hostname: m4
    command: server --name=m4 --advertise-api=m4:6443 --advertise-peer=m4:2380 --join=m1:6443 --join=m2:6443 --join=m3:6443
    environment: {<<: *settings, TRIREME_ADVERTISE_ETCD: "https://127.0.0.1:${TRIREME_NET:-88}74"}
    networks: {trireme: {ipv4_address: "10.231.${TRIREME_NET:-88}.14"}}
    ports: ["127.0.0.1:${TRIREME_NET:-88}44:6443", "127.0.0.1:${TRIREME_NET:-88}74:2379"]
    volumes: ["m4-tls:/tls:ro", "m4-data:/data", "backups:/backups"]
  m5:
    <<: *master
    profiles: [five]
    hostname: m5
    command: server --name=m5 --advertise-api=m5:6443 --advertise-peer=m5:2380 --join=m1:6443 --join=m2:6443 --join=m3:6443
    environment: {<<: *settings, TRIREME_ADVERTISE_ETCD: "https://127.0.0.1:${TRIREME_NET:-88}75"}
    networks: {trireme: {ipv4_address: "10.231.${TRIREME_NET:-88}.15"}}
    ports: ["127.0.0.1:${TRIREME_NET:-88}45:6443", "127.0.0.1:${TRIREME_NET:-88}75:2379"]
    volumes: ["m5-tls:/tls:ro", "m5-data:/data", "backups:/backups"]

  front:
    <<: *service
    hostname: front
    command: front-door --listen=0.0.0.0:6440 --ca=/tls/ca.crt --backend=m1:6443 --backend=m2:6443 --backend=m3:6443
    networks: [trireme]
    ports: ["127.0.0.1:${TRIREME_PORT:-6440}:6440"]
    volumes: ["front-tls:/tls:ro"]
    healthcheck: {<<: *health, test: [CMD, /trireme, health, "--api=127.0.0.1:6440", --ca=/tls/ca.crt]}

  w1: &worker
    <<: *service
    command: agent --simulated --ca=/tls/ca.crt --tls-dir=/tls --node=worker-1a --node=worker-1b --api=m1:6443 --api=m2:6443 --api=m3:6443
    networks: [trireme]
    volumes: ["w1-tls:/tls:ro"]
    stop_grace_period: 5s
  w2:
    <<: *worker
    command: agent --simulated --ca=/tls/ca.crt --tls-dir=/tls --node=worker-2a --node=worker-2b --api=m1:6443 --api=m2:6443 --api=m3:6443
    volumes: ["w2-tls:/tls:ro"]

  # Each service sees only its own certificates. Those that have the CA's key have no network.
  renew: &renew
    <<: *service
    network_mode: none
    dns_opt: [] # Podman refuses any without a network.
    entrypoint: /trireme certs issue --every-hours=12
    command: >-
      --authority=/volumes/authority --admin=/volumes/admin --server=https://127.0.0.1:${TRIREME_PORT:-6440} --trust=/volumes/front
      --master=m1=/volumes/m1 --master=m2=/volumes/m2 --master=m3=/volumes/m3 --master=m4=/volumes/m4 --master=m5=/volumes/m5
      --node=worker-1a=/volumes/w1 --node=worker-1b=/volumes/w1 --node=worker-2a=/volumes/w2 --node=worker-2b=/volumes/w2
      --san=front --san=10.231.${TRIREME_NET:-88}.11 --san=10.231.${TRIREME_NET:-88}.12 --san=10.231.${TRIREME_NET:-88}.13
      --san=10.231.${TRIREME_NET:-88}.14 --san=10.231.${TRIREME_NET:-88}.15
      --san=host.docker.internal --san=${TRIREME_SAN:-localhost}
    volumes: ["authority:/volumes/authority", "admin:/volumes/admin", "front-tls:/volumes/front", "w1-tls:/volumes/w1", "w2-tls:/volumes/w2",
              "m1-tls:/volumes/m1", "m2-tls:/volumes/m2", "m3-tls:/volumes/m3", "m4-tls:/volumes/m4", "m5-tls:/volumes/m5"]
  certs:
    <<: *renew
    build: {context: ., dockerfile: deploy/docker/source.Dockerfile, target: trireme}
    restart: "no"
    entrypoint: /trireme certs issue
    depends_on: {}

  # Tools, for `docker compose run --rm`.
  cluster: &tool
    <<: *service
    profiles: [tools]
    restart: "no"
    entrypoint: /trireme cluster --kubeconfig=/admin/kubeconfig --server=m1:6443 --server=m2:6443 --server=m3:6443
    command: status
    networks: [trireme]
    volumes: ["admin:/admin:ro"]
    depends_on: {}
  trireme: # Any command: top, history, undo, doctor.
    <<: *tool
    entrypoint: /trireme
    command: top
    environment: {<<: *log, KUBECONFIG: /admin/kubeconfig, TRIREME_MASTERS: "m1:6443,m2:6443,m3:6443"}
  kubeconfig:
    <<: *tool
    entrypoint: /trireme
    command: certs kubeconfig --admin=/admin
    environment: {<<: *log, TRIREME_WAIT_FOR: "front:6440"}
    depends_on: [front]
  snapshot:
    <<: *tool
    entrypoint: /trireme snapshot
    command: --help
    environment: {<<: [*log, *s3], TRIREME_MASTERS: "m1:6443,m2:6443,m3:6443", TRIREME_DIR: /admin}
    volumes: ["admin:/admin:ro", "backups:/backups"]

  # A failover test of the image, or with --faults-only faults on this cluster: docs/start/chaos.md. Docker's socket amounts to root.
  chaos:
    image: ${TRIREME_IMAGE:-trireme:dev}-chaos
    build: {context: ., dockerfile: deploy/docker/source.Dockerfile, target: chaos, args: {PACKAGE: jepsen}}
    profiles: [chaos]
    cap_add: [NET_ADMIN, SYS_ADMIN]
    security_opt: ["apparmor=unconfined"]
    devices: [/dev/net/tun]
    stop_grace_period: 1m
    networks: [trireme]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock", "admin:/admin:ro", ".:/project"]
    depends_on: *certified

  # Two workers with real containers, and their certificates. Their privileges amount to root on this machine.
  w4: &node
    image: ${TRIREME_IMAGE:-trireme:dev}-node
    profiles: [containers]
    restart: unless-stopped
    hostname: worker-4
    command: --tls-dir=/tls --api=m1:6443 --api=m2:6443 --api=m3:6443
    environment: *log
    logging: *logging
    dns_opt: *dns
    cap_add: [ALL]
    cap_drop: [SYS_RESOURCE] # `privileged` fails where the engine itself lacks this.
    security_opt: ["seccomp=unconfined", "apparmor=unconfined"]
    init: true
    tmpfs: ["/run:exec"]
    networks: [trireme]
    ports: ["127.0.0.1:${TRIREME_NET:-88}84:30080"]
    volumes: ["w4-tls:/tls:ro", "w4-data:/var/lib/kubelet"]
    depends_on: &node-certified {node-certs: {condition: service_completed_successfully}}
  w3:
    <<: *node
    build: {context: ., dockerfile: deploy/docker/source.Dockerfile, target: node}
    hostname: worker-3
    ports: ["127.0.0.1:${TRIREME_NET:-88}83:30080"]
    volumes: ["w3-tls:/tls:ro", "w3-data:/var/lib/kubelet"]
  node-renew: &node-renew
    <<: *renew
    profiles: [containers]
    command: --authority=/volumes/authority --admin=/dev/shm/unused --node=worker-3=/volumes/w3 --node=worker-4=/volumes/w4
    volumes: ["authority:/volumes/authority", "w3-tls:/volumes/w3", "w4-tls:/volumes/w4"]
    depends_on: *node-certified
  node-certs: {<<: *node-renew, restart: "no", entrypoint: /trireme certs issue, depends_on: *certified}

networks:
  trireme: {ipam: {config: [{subnet: "10.231.${TRIREME_NET:-88}.0/24"}]}}

volumes: {authority, admin, backups, front-tls, m1-tls, m2-tls, m3-tls, m4-tls, m5-tls, m1-data, m2-data, m3-data, m4-data, m5-data,
          w1-tls, w2-tls, w3-tls, w4-tls, w3-data, w4-data}
