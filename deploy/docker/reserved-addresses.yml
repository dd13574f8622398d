# Keeps Docker from giving another container the address of a master that is down. Name it in .env, so that every command has it:
#
#   COMPOSE_FILE=docker-compose.yml:deploy/docker/reserved-addresses.yml
#
# It is not the default, because Docker must stop all masters at once to change the network of an existing cluster.
networks:
  trireme:
    ipam:
      config:
        - subnet: 10.231.${TRIREME_NET:-88}.0/24
          ip_range: 10.231.${TRIREME_NET:-88}.128/25
          gateway: 10.231.${TRIREME_NET:-88}.1
