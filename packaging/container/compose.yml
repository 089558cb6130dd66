# SPDX-License-Identifier: Apache-2.0
# A cluster of seven containers on one machine: docker compose up. docs/guide/installing.md says more.
name: tercet

x-service: &service
  image: tercet
  pull_policy: never
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # A mount may take 30 s to flush its data, and the servers wait for it.
  stop_grace_period: 45s
  entrypoint: [bash, /compose-entrypoint]
  # This tells `tercet status` that all containers fail together.
  environment: [TERCET_MACHINE=compose-host]

x-volumes:
  - &config ./tercet.conf:/etc/tercet/tercet.conf:ro
  - &entrypoint ./compose-entrypoint:/compose-entrypoint:ro
  - &locks locks:/run/tercet-locks

# Clients stop before the servers. Without `restart`, `up` would replace the servers first, and start them only after the old mount has
# given up. Clients do not wait for healthy servers, so that they can start while one is down.
x-client: &client
  <<: *service
  depends_on:
    meta1: &server {condition: service_started, restart: true}
    meta2: *server
    meta3: *server
    storage1: *server
    storage2: *server
    storage3: *server

x-health: &health {interval: 10s, timeout: 20s, start_period: 60s}

services:
  meta1:
    <<: *service
    build: {context: ../.., dockerfile: packaging/container/Dockerfile}
    command: [tercet-meta, --id=1]
    volumes: [*config, *entrypoint, *locks, "meta1:/data", "server-key:/keys:ro"]
    healthcheck: {<<: *health, test: [CMD, tercet, ready, meta, "1"]}
  meta2:
    <<: *service
    command: [tercet-meta, --id=2]
    volumes: [*config, *entrypoint, *locks, "meta2:/data", "server-key:/keys:ro"]
    healthcheck: {<<: *health, test: [CMD, tercet, ready, meta, "2"]}
  meta3:
    <<: *service
    command: [tercet-meta, --id=3]
    volumes: [*config, *entrypoint, *locks, "meta3:/data", "server-key:/keys:ro"]
    healthcheck: {<<: *health, test: [CMD, tercet, ready, meta, "3"]}
  storage1:
    <<: *service
    command: [tercet-storage, --id=1]
    volumes: [*config, *entrypoint, *locks, "storage1:/data", "server-key:/keys:ro"]
    healthcheck: {<<: *health, test: [CMD, tercet, ready, storage, "1"]}
  storage2:
    <<: *service
    command: [tercet-storage, --id=2]
    volumes: [*config, *entrypoint, *locks, "storage2:/data", "server-key:/keys:ro"]
    healthcheck: {<<: *health, test: [CMD, tercet, ready, storage, "2"]}
  storage3:
    <<: *service
    command: [tercet-storage, --id=3]
    volumes: [*config, *entrypoint, *locks, "storage3:/data", "server-key:/keys:ro"]
    healthcheck: {<<: *health, test: [CMD, tercet, ready, storage, "3"]}

  # Creates the keys and formats the cluster. It skips every step that has been done before.
  format:
    <<: *service
    restart: on-failure
    entrypoint: [bash, -ec]
    command:
      - |
        umask 077
        if [ ! -e /keys/key ]; then
          # `down -v` keeps the volume of a container that it does not remove, with a key of the previous cluster.
          rm -f /gateway-key/key /mount-key/key
          tercet key new >/dev/null
        fi
        tercet format --if-needed --wait=60
        client_key() {
          [ ! -s "/$$1-key/key" ] || return 0
          key=$$(tercet key add "$$@" || tercet key renew "$$1")
          echo "$$key" >"/$$1-key/key"
        }
        client_key gateway --admin
        client_key mount
    volumes: [*config, "server-key:/keys", "gateway-key:/gateway-key", "mount-key:/mount-key"]

  # To log in, first create a user: docker compose exec gateway tercet gateway user NAME --role=admin
  gateway:
    <<: *client
    command: [tercet-gateway, --access-log=-]
    volumes: [*config, *entrypoint, *locks, "gateway:/data", "gateway-key:/keys:ro"]
    ports: ["127.0.0.1:7480:7480"]
    healthcheck:
      <<: *health
      test: [CMD, bash, -c, "exec 3<>/dev/tcp/127.0.0.1/7480; printf 'GET /health HTTP/1.0\\r\\n\\r\\n' >&3; read -r line <&3; [[ $$line == *' 200 '* ]]"]

  # docker compose --profile mount up mounts the filesystem at /mnt/tercet on the host. Only this container is privileged.
  mount:
    <<: *client
    profiles: [mount]
    command: [tercet-fuse, -o, key=/keys/key, "meta1,meta2,meta3:/", /mnt/tercet]
    devices: [/dev/fuse]
    cap_add: [SYS_ADMIN]
    security_opt: ["apparmor:unconfined"]
    pid: host
    volumes:
      - *entrypoint
      - *locks
      - "mount-key:/keys:ro"
      # The entry point replaces a dead mount, and then gives up all of /mnt except the mount point.
      - {type: bind, source: /mnt, target: /host, bind: {propagation: rshared, create_host_path: true}}

volumes: {meta1: , meta2: , meta3: , storage1: , storage2: , storage3: , gateway: , server-key: , gateway-key: , mount-key: , locks: }
