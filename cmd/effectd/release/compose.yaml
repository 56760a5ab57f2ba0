# A single effectd node. This file has not been run with Docker.
#
# Put operations/, policy.cedar and effectd.yaml in ./effectd-config, readable by user 65532. Then:
#
#   docker load -i dist/effectd-image.tar
#   export EFFECTD_VERSION=VERSION          # the tag that docker load has printed
#   docker compose run --rm effectd init    # only once: a new ledger repeats every call
#   docker compose up --detach --wait
#   docker compose exec effectd effectd task open default --holder producer --budget effects=1000000000 --expires 3650d
#   docker compose exec effectd effectd user token producer    # your application's EFFECTD_TOKEN
#
# The first volume is the ledger, so `docker compose down --volumes` forgets every call.
services:
  effectd:
    image: effectd:${EFFECTD_VERSION:?set it to the tag of the loaded image}
    pull_policy: never
    hostname: effectd
    command: [serve, --config, /etc/effectd]
    environment: [EFFECTD_ROOT_KEY, EFFECTD_BACKUP_KEYS] # a backup needs one of them
    restart: unless-stopped
    stop_grace_period: 630s
    volumes:
      - ledger:/var/lib/effectd
      - marks:/var/lib/effectd-marks # reveals an older copy of the ledger, so never restore it
      - ./effectd-config:/etc/effectd:ro
    healthcheck:
      test: [CMD, effectd, operation, list]
      interval: 10s
      start_period: 60s

  # Without TLS, the HTTP API serves only loopback, so the application shares the node's network.
  # app:
  #   build: .
  #   network_mode: service:effectd
  #   depends_on:
  #     effectd: {condition: service_healthy, restart: true}
  #   environment:
  #     EFFECTD_URL: http://127.0.0.1:8222
  #     EFFECTD_TOKEN: ${EFFECTD_TOKEN}

volumes:
  ledger:
  marks:
