# Makes etcd's member list use the masters' names in the containers' network, for clients there that discover members:
#
#   docker compose -f docker-compose.yml -f deploy/docker/internal-etcd.yml up -d
services:
  m1: {environment: {TRIREME_ADVERTISE_ETCD: "https://m1:2379"}}
  m2: {environment: {TRIREME_ADVERTISE_ETCD: "https://m2:2379"}}
  m3: {environment: {TRIREME_ADVERTISE_ETCD: "https://m3:2379"}}
  m4: {environment: {TRIREME_ADVERTISE_ETCD: "https://m4:2379"}}
  m5: {environment: {TRIREME_ADVERTISE_ETCD: "https://m5:2379"}}
