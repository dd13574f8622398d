# The service of deploy/docker/restore.sh. It fills the empty volumes of the CA and of the first three masters.
services:
  restore:
    image: ${TRIREME_IMAGE:-trireme:dev}
    profiles: [tools]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    entrypoint:
      - /trireme
      - snapshot
      - restore
      - --keys-dir=/volumes/authority
      - --data-dir=/volumes/m1/store
      - --data-dir=/volumes/m2/store
      - --data-dir=/volumes/m3/store
      - --member=1=m1,m1:2380,m1:6443
      - --member=2=m2,m2:2380,m2:6443
      - --member=3=m3,m3:2380,m3:6443
    environment: [AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN, AWS_ENDPOINT_URL, AWS_REGION]
    networks: [trireme]
    volumes:
      - authority:/volumes/authority
      - m1-data:/volumes/m1
      - m2-data:/volumes/m2
      - m3-data:/volumes/m3
      - backups:/backups:ro
