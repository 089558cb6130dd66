# SPDX-License-Identifier: Apache-2.0
# A cluster of seven containers on one machine: docker compose up. docs/guide/installing.md says more.
name: tercet

x-server: &server
  image: tercet
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 15s
  # Each container has a volume with its key, which the format service writes at the first start.
  entrypoint: [bash, -c, 'until [ -s /keys/key ]; do sleep 0.5; done; exec "$$@"', bash]

services:
  meta1:
    <<: *server
    build: {context: ../.., dockerfile: packaging/container/Dockerfile}
    command: [tercet-meta, --id=1]
    volumes: ["./tercet.conf:/etc/tercet/tercet.conf:ro", "meta1:/data", "server-key:/keys:ro"]
    healthcheck: {test: [CMD, bash, -c, ": </dev/tcp/meta1/7101"], interval: 10s}
  meta2:
    <<: *server
    command: [tercet-meta, --id=2]
    volumes: ["./tercet.conf:/etc/tercet/tercet.conf:ro", "meta2:/data", "server-key:/keys:ro"]
    healthcheck: {test: [CMD, bash, -c, ": </dev/tcp/meta2/7101"], interval: 10s}
  meta3:
    <<: *server
    command: [tercet-meta, --id=3]
    volumes: ["./tercet.conf:/etc/tercet/tercet.conf:ro", "meta3:/data", "server-key:/keys:ro"]
    healthcheck: {test: [CMD, bash, -c, ": </dev/tcp/meta3/7101"], interval: 10s}
  storage1:
    <<: *server
    command: [tercet-storage, --id=1]
    volumes: ["./tercet.conf:/etc/tercet/tercet.conf:ro", "storage1:/data", "server-key:/keys:ro"]
    healthcheck: {test: [CMD, bash, -c, ": </dev/tcp/storage1/7201"], interval: 10s}
  storage2:
    <<: *server
    command: [tercet-storage, --id=2]
    volumes: ["./tercet.conf:/etc/tercet/tercet.conf:ro", "storage2:/data", "server-key:/keys:ro"]
    healthcheck: {test: [CMD, bash, -c, ": </dev/tcp/storage2/7201"], interval: 10s}
  storage3:
    <<: *server
    command: [tercet-storage, --id=3]
    volumes: ["./tercet.conf:/etc/tercet/tercet.conf:ro", "storage3:/data", "server-key:/keys:ro"]
    healthcheck: {test: [CMD, bash, -c, ": </dev/tcp/storage3/7201"], interval: 10s}

  # Creates the keys and formats the cluster. It skips every step that has been done before.
  format:
    <<: *server
    restart: "no"
    entrypoint: [bash, -ec]
    command:
      - |
        umask 077
        [ -e /keys/key ] || tercet key new >/dev/null
        tercet format --if-needed --wait=60
        client_key() {
          [ ! -s "/$$1-key/key" ] || return 0
          key=$$(tercet key add "$$@" || tercet key renew "$$1")
          echo "$$key" >"/$$1-key/key"
        }
        client_key gateway --admin
        client_key mount
    volumes: ["./tercet.conf:/etc/tercet/tercet.conf:ro", "server-key:/keys", "gateway-key:/gateway-key", "mount-key:/mount-key"]

  # To log in, first create a user: docker compose exec gateway tercet gateway user NAME --role=admin
  gateway:
    <<: *server
    command: [bash, -c, "umask 027; : >>/data/gateway.users; exec tercet-gateway --access-log=-"]
    volumes: ["./tercet.conf:/etc/tercet/tercet.conf:ro", "gateway:/data", "gateway-key:/keys:ro"]
    ports: ["127.0.0.1:7480:7480"]
    healthcheck:
      test: [CMD, bash, -c, "exec 3<>/dev/tcp/127.0.0.1/7480; printf 'GET /health HTTP/1.0\\r\\n\\r\\n' >&3; read -r line <&3; [[ $$line == *' 200 '* ]]"]
      interval: 10s

  # docker compose --profile mount up mounts the filesystem at /mnt/tercet on the host. Only this container is privileged.
  mount:
    <<: *server
    profiles: [mount]
    command: [tercet-fuse, -o, key=/keys/key, "meta1,meta2,meta3:/", /mnt/tercet]
    devices: [/dev/fuse]
    cap_add: [SYS_ADMIN]
    security_opt: ["apparmor:unconfined"]
    pid: host
    volumes:
      - "mount-key:/keys:ro"
      - {type: bind, source: /mnt/tercet, target: /mnt/tercet, bind: {propagation: rshared, create_host_path: true}}

volumes: {meta1: , meta2: , meta3: , storage1: , storage2: , storage3: , gateway: , server-key: , gateway-key: , mount-key: }
