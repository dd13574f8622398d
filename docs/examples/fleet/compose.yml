# Two controllers and two workers in the Compose project, each with its own account. See docs/start/control-plane.md.
x-program: &program
  deploy: {replicas: 2}
  restart: unless-stopped
  environment: {KUBECONFIG: /kubeconfig, TRIREME_MASTERS: "m1:6443,m2:6443,m3:6443"}
  networks: [trireme]

# The volume front-tls has only the CA's certificate.
services:
  fleet-controller:
    <<: *program
    build: {context: ., dockerfile: docs/examples/fleet/Dockerfile, target: controller}
    volumes: ["./docs/examples/fleet/kubeconfig:/kubeconfig:ro", "./controller.token:/token:ro", "front-tls:/tls:ro"]
  fleet-worker:
    <<: *program
    build: {context: ., dockerfile: docs/examples/fleet/Dockerfile, target: worker}
    stop_signal: SIGINT # Python then cancels its tasks, which releases their locks.
    volumes: ["./docs/examples/fleet/kubeconfig:/kubeconfig:ro", "./worker.token:/token:ro", "front-tls:/tls:ro"]
