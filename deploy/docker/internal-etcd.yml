# Makes etcd's member list name the masters' addresses in the containers' network, for clients there that discover members:
#
#   docker compose -f docker-compose.yml -f deploy/docker/internal-etcd.yml up -d
services:
  m1: {environment: {TRIREME_ADVERTISE_ETCD: "https://10.231.${TRIREME_NET:-88}.11:2379"}}
  m2: {environment: {TRIREME_ADVERTISE_ETCD: "https://10.231.${TRIREME_NET:-88}.12:2379"}}
  m3: {environment: {TRIREME_ADVERTISE_ETCD: "https://10.231.${TRIREME_NET:-88}.13:2379"}}
  m4: {environment: {TRIREME_ADVERTISE_ETCD: "https://10.231.${TRIREME_NET:-88}.14:2379"}}
  m5: {environment: {TRIREME_ADVERTISE_ETCD: "https://10.231.${TRIREME_NET:-88}.15:2379"}}
