# Three masters, two workers with simulated nodes, and a front door at https://127.0.0.1:6440:
#
#   docker compose up -d                          builds the image if it is missing; `./x image` does so without a registry
#   docker compose run --rm -T kubeconfig > compose.kubeconfig
#   kubectl --kubeconfig compose.kubeconfig get nodes
#
# Master N is at 127.0.0.1:884N, and its etcd API at 887N. These ports begin with TRIREME_NET, so that two clusters do not collide.
#
# With `--profile five` there are five masters; on a cluster of three that runs, the other two join it:
#
#   docker compose --profile five up -d
#   docker compose run --rm cluster status
#   docker compose run --rm cluster remove m5     and out again, one by one: then its container and its volume may go
#
# With `--profile containers` two more workers run real containers, and pods prefer them (docs/start/compose.md):
#
#   docker compose --profile containers up -d
#
# Whoever leads keeps a backup every six hours in the volume `backups`; one more by hand:
#
#   docker compose run --rm snapshot save /backups/today.backup
#   docker compose run --rm snapshot list /backups
#
# deploy/docker/demo.sh shows how a cluster that was lost comes back from one.
#
# Each service sees its own certificates only; the authority's key lies in a volume that nothing but `certs` mounts.

x-service: &service
  image: ${TRIREME_IMAGE:-trireme:dev}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  environment: &log
    TRIREME_LOG: ${TRIREME_LOG:-info,openraft=error}

# From the environment, for backups to S3.
x-s3: &s3
  AWS_ACCESS_KEY_ID:
  AWS_SECRET_ACCESS_KEY:
  AWS_ENDPOINT_URL:
  AWS_REGION:

x-master: &master
  <<: *service
  environment:
    <<: [*log, *s3]
    TRIREME_CLUSTER_ID: ${TRIREME_CLUSTER_ID:-compose}
    TRIREME_DATA_DIR: &data /data/store
    TRIREME_TLS_DIR: &tls /tls
    # It must outlast the data volume, and /tls is read-only.
    TRIREME_MEMBER_LIST_DIR: &members /backups
    TRIREME_API_LISTEN: &api 0.0.0.0:6443
    TRIREME_PEER_LISTEN: &peer 0.0.0.0:2380
    TRIREME_ETCD_LISTEN: &etcd https://0.0.0.0:2379
    TRIREME_BACKUP_TO: &backups ${TRIREME_BACKUP_TO:-/backups}
    TRIREME_BACKUP_EVERY: &often ${TRIREME_BACKUP_EVERY:-6h}
    TRIREME_MEMBERS: "1=m1,10.231.${TRIREME_NET:-88}.11:2380,10.231.${TRIREME_NET:-88}.11:6443,https://127.0.0.1:${TRIREME_NET:-88}71;2=m2,10.231.${TRIREME_NET:-88}.12:2380,10.231.${TRIREME_NET:-88}.12:6443,https://127.0.0.1:${TRIREME_NET:-88}72;3=m3,10.231.${TRIREME_NET:-88}.13:2380,10.231.${TRIREME_NET:-88}.13:6443,https://127.0.0.1:${TRIREME_NET:-88}73"
  # Leadership moves before a master goes; requests in flight are finished.
  stop_grace_period: 15s
  healthcheck: &health
    test: ["CMD", "/trireme", "health", "--api=127.0.0.1:6443", "--ca=/tls/ca.crt"]
    interval: 2s
    timeout: 3s
    retries: 15
    start_period: 5s
  depends_on: &certified
    certs: {condition: service_completed_successfully}

# One that joins the first three, and shows them the certificate that it was issued.
x-joiner: &joiner
  <<: *master
  profiles: [five]
  environment: &joiner-environment
    <<: [*log, *s3]
    TRIREME_DATA_DIR: *data
    TRIREME_TLS_DIR: *tls
    TRIREME_MEMBER_LIST_DIR: *members
    TRIREME_API_LISTEN: *api
    TRIREME_PEER_LISTEN: *peer
    TRIREME_ETCD_LISTEN: *etcd
    TRIREME_BACKUP_TO: *backups
    TRIREME_BACKUP_EVERY: *often
    # From the environment: one that was removed comes back only with a token of `cluster add`.
    TRIREME_TOKEN:

x-worker: &worker
  <<: *service
  stop_grace_period: 5s
  depends_on: *certified

# A worker with real containers is as good as root on this machine: it makes namespaces, mounts, cgroups and devices.
x-node: &node
  image: ${TRIREME_IMAGE:-trireme:dev}-node
  profiles: [containers]
  restart: unless-stopped
  environment: *log
  # Not `privileged`, which fails where the engine itself lacks SYS_RESOURCE.
  cap_add: [ALL]
  cap_drop: [SYS_RESOURCE]
  security_opt: ["seccomp=unconfined", "apparmor=unconfined"]
  init: true
  tmpfs: ["/run:exec"]
  networks: [trireme]
  command: ["--tls-dir=/tls", "--api=10.231.${TRIREME_NET:-88}.11:6443", "--api=10.231.${TRIREME_NET:-88}.12:6443", "--api=10.231.${TRIREME_NET:-88}.13:6443"]
  depends_on: &node-certified
    node-certs: {condition: service_completed_successfully}

x-issue: &issue
  <<: *service
  network_mode: none
  command:
    - --authority=/volumes/authority
    - --admin=/volumes/admin
    - --server=https://127.0.0.1:${TRIREME_PORT:-6440}
    - --san=front
    - --san=10.231.${TRIREME_NET:-88}.11
    - --san=10.231.${TRIREME_NET:-88}.12
    - --san=10.231.${TRIREME_NET:-88}.13
    - --san=10.231.${TRIREME_NET:-88}.14
    - --san=10.231.${TRIREME_NET:-88}.15
    - --master=m1=/volumes/m1
    - --master=m2=/volumes/m2
    - --master=m3=/volumes/m3
    - --master=m4=/volumes/m4
    - --master=m5=/volumes/m5
    - --node=worker-1a=/volumes/w1
    - --node=worker-1b=/volumes/w1
    - --node=worker-2a=/volumes/w2
    - --node=worker-2b=/volumes/w2
    - --trust=/volumes/front
  volumes:
    - authority:/volumes/authority
    - admin:/volumes/admin
    - m1-tls:/volumes/m1
    - m2-tls:/volumes/m2
    - m3-tls:/volumes/m3
    - m4-tls:/volumes/m4
    - m5-tls:/volumes/m5
    - w1-tls:/volumes/w1
    - w2-tls:/volumes/w2
    - front-tls:/volumes/front

services:
  certs:
    <<: *issue
    build: {context: ., dockerfile: deploy/docker/source.Dockerfile, target: trireme}
    restart: "no"
    entrypoint: ["/trireme", "certs", "issue"]

  # Renews certificates that have lived two thirds of their time; what runs takes them up.
  renew:
    <<: *issue
    entrypoint: ["/trireme", "certs", "issue", "--every-hours=12"]
    stop_grace_period: 2s
    depends_on: *certified

  m1:
    <<: *master
    command: ["server", "--name=m1"]
    networks: {trireme: {ipv4_address: "10.231.${TRIREME_NET:-88}.11"}}
    ports: ["127.0.0.1:${TRIREME_NET:-88}41:6443", "127.0.0.1:${TRIREME_NET:-88}71:2379"]
    volumes: ["m1-tls:/tls:ro", "m1-data:/data", "backups:/backups"]

  m2:
    <<: *master
    command: ["server", "--name=m2"]
    networks: {trireme: {ipv4_address: "10.231.${TRIREME_NET:-88}.12"}}
    ports: ["127.0.0.1:${TRIREME_NET:-88}42:6443", "127.0.0.1:${TRIREME_NET:-88}72:2379"]
    volumes: ["m2-tls:/tls:ro", "m2-data:/data", "backups:/backups"]

  m3:
    <<: *master
    command: ["server", "--name=m3"]
    networks: {trireme: {ipv4_address: "10.231.${TRIREME_NET:-88}.13"}}
    ports: ["127.0.0.1:${TRIREME_NET:-88}43:6443", "127.0.0.1:${TRIREME_NET:-88}73:2379"]
    volumes: ["m3-tls:/tls:ro", "m3-data:/data", "backups:/backups"]

  m4:
    <<: *joiner
    environment: {<<: *joiner-environment, TRIREME_ADVERTISE_ETCD: "https://127.0.0.1:${TRIREME_NET:-88}74"}
    command: ["server", "--name=m4", "--join=10.231.${TRIREME_NET:-88}.11:6443", "--join=10.231.${TRIREME_NET:-88}.12:6443", "--join=10.231.${TRIREME_NET:-88}.13:6443", "--advertise-api=10.231.${TRIREME_NET:-88}.14:6443", "--advertise-peer=10.231.${TRIREME_NET:-88}.14:2380"]
    networks: {trireme: {ipv4_address: "10.231.${TRIREME_NET:-88}.14"}}
    ports: ["127.0.0.1:${TRIREME_NET:-88}44:6443", "127.0.0.1:${TRIREME_NET:-88}74:2379"]
    volumes: ["m4-tls:/tls:ro", "m4-data:/data", "backups:/backups"]

  m5:
    <<: *joiner
    environment: {<<: *joiner-environment, TRIREME_ADVERTISE_ETCD: "https://127.0.0.1:${TRIREME_NET:-88}75"}
    command: ["server", "--name=m5", "--join=10.231.${TRIREME_NET:-88}.11:6443", "--join=10.231.${TRIREME_NET:-88}.12:6443", "--join=10.231.${TRIREME_NET:-88}.13:6443", "--advertise-api=10.231.${TRIREME_NET:-88}.15:6443", "--advertise-peer=10.231.${TRIREME_NET:-88}.15:2380"]
    networks: {trireme: {ipv4_address: "10.231.${TRIREME_NET:-88}.15"}}
    ports: ["127.0.0.1:${TRIREME_NET:-88}45:6443", "127.0.0.1:${TRIREME_NET:-88}75:2379"]
    volumes: ["m5-tls:/tls:ro", "m5-data:/data", "backups:/backups"]

  front:
    <<: *service
    command: ["front-door", "--listen=0.0.0.0:6440", "--ca=/tls/ca.crt", "--backend=10.231.${TRIREME_NET:-88}.11:6443", "--backend=10.231.${TRIREME_NET:-88}.12:6443", "--backend=10.231.${TRIREME_NET:-88}.13:6443"]
    ports: ["127.0.0.1:${TRIREME_PORT:-6440}:6440"]
    networks: [trireme]
    volumes: ["front-tls:/tls:ro"]
    stop_grace_period: 2s
    healthcheck:
      <<: *health
      interval: 1s
      start_period: 60s
      test: ["CMD", "/trireme", "health", "--api=127.0.0.1:6440", "--ca=/tls/ca.crt"]
    depends_on: *certified

  w1:
    <<: *worker
    command: ["agent", "--simulated", "--ca=/tls/ca.crt", "--tls-dir=/tls", "--node=worker-1a", "--node=worker-1b", "--api=10.231.${TRIREME_NET:-88}.11:6443", "--api=10.231.${TRIREME_NET:-88}.12:6443", "--api=10.231.${TRIREME_NET:-88}.13:6443"]
    networks: [trireme]
    volumes: ["w1-tls:/tls:ro"]

  w2:
    <<: *worker
    command: ["agent", "--simulated", "--ca=/tls/ca.crt", "--tls-dir=/tls", "--node=worker-2a", "--node=worker-2b", "--api=10.231.${TRIREME_NET:-88}.11:6443", "--api=10.231.${TRIREME_NET:-88}.12:6443", "--api=10.231.${TRIREME_NET:-88}.13:6443"]
    networks: [trireme]
    volumes: ["w2-tls:/tls:ro"]

  # The certificates of the workers with real containers.
  node-certs: &node-certs
    <<: *issue
    profiles: [containers]
    restart: "no"
    entrypoint: ["/trireme", "certs", "issue"]
    command: ["--authority=/volumes/authority", "--admin=/dev/shm/unused", "--node=worker-3=/volumes/w3", "--node=worker-4=/volumes/w4"]
    volumes: ["authority:/volumes/authority", "w3-tls:/volumes/w3", "w4-tls:/volumes/w4"]
    depends_on: *certified

  node-renew:
    <<: *node-certs
    restart: unless-stopped
    entrypoint: ["/trireme", "certs", "issue", "--every-hours=12"]
    stop_grace_period: 2s
    depends_on: *node-certified

  w3:
    <<: *node
    build: {context: ., dockerfile: deploy/docker/source.Dockerfile, target: node}
    hostname: worker-3
    ports: ["127.0.0.1:${TRIREME_NET:-88}83:30080"]
    volumes: ["w3-tls:/tls:ro", "w3-data:/var/lib/kubelet"]

  w4:
    <<: *node
    hostname: worker-4
    ports: ["127.0.0.1:${TRIREME_NET:-88}84:30080"]
    volumes: ["w4-tls:/tls:ro", "w4-data:/var/lib/kubelet"]

  # Prints the administrator's kubeconfig, once a master serves: run it, it is not part of the cluster.
  kubeconfig:
    <<: *service
    restart: "no"
    profiles: [tools]
    network_mode: none
    command: ["certs", "kubeconfig", "--admin=/admin"]
    volumes: ["admin:/admin:ro"]
    depends_on:
      front: {condition: service_healthy}

  # `trireme cluster` as the administrator: status, remove, transfer …
  cluster:
    <<: *service
    restart: "no"
    profiles: [tools]
    entrypoint: ["/trireme", "cluster", "--kubeconfig=/admin/kubeconfig", "--server=10.231.${TRIREME_NET:-88}.11:6443", "--server=10.231.${TRIREME_NET:-88}.12:6443", "--server=10.231.${TRIREME_NET:-88}.13:6443"]
    command: ["status"]
    networks: [trireme]
    volumes: ["admin:/admin:ro"]

  # `trireme snapshot` as the administrator: `run --rm snapshot save /backups/today.backup`.
  snapshot:
    <<: *service
    restart: "no"
    profiles: [tools]
    entrypoint: ["/trireme", "snapshot"]
    command: ["--help"]
    environment:
      <<: [*log, *s3]
      TRIREME_MASTERS: "10.231.${TRIREME_NET:-88}.11:6443,10.231.${TRIREME_NET:-88}.12:6443,10.231.${TRIREME_NET:-88}.13:6443"
      TRIREME_DIR: /admin
    networks: [trireme]
    volumes: ["admin:/admin:ro", "backups:/backups"]

networks:
  trireme:
    ipam:
      config: [{subnet: "10.231.${TRIREME_NET:-88}.0/24"}]

volumes:
  authority:
  admin:
  backups:
  m1-tls:
  m2-tls:
  m3-tls:
  m4-tls:
  m5-tls:
  m1-data:
  m2-data:
  m3-data:
  m4-data:
  m5-data:
  w1-tls:
  w2-tls:
  w3-tls:
  w4-tls:
  w3-data:
  w4-data:
  front-tls:
