global: {}
# The workloads of each release. `values` is the key under which the real chart takes `podLabels`.
workloads:
  postgresql:
    - {name: primary, kind: StatefulSet, replicas: 1, values: primary}
    - {name: read, kind: StatefulSet, replicas: 1, values: readReplicas}
  redis:
    - {name: master, kind: StatefulSet, replicas: 1, values: master}
    - {name: replicas, kind: StatefulSet, replicas: 3, values: replica}
  prometheus:
    - {name: alertmanager, kind: StatefulSet, replicas: 1, values: alertmanager}
    - {name: server, kind: Deployment, replicas: 1, values: server}
    - {name: node-exporter, kind: DaemonSet, values: prometheus-node-exporter}
