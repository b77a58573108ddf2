# Three placement members and three stores on one machine. In this directory:
#   docker compose build cli && docker compose up --wait
#   docker compose run --rm cli put hello world
# Clients dial stores by their names, so programs have to be in the network "braid".
# TiKV's transactional clients use port 2381 of pd1, pd2 and pd3. A member on port 2379 opens it by default.
name: braid

x-container: &container
  image: braid:0.16.0
  # The name means somebody else's image in a registry.
  pull_policy: never
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-server: &server
  <<: *container
  restart: unless-stopped
  # Longer than a store takes to hand over its leads.
  stop_grace_period: 30s
  ulimits:
    nofile: 65536
  healthcheck:
    # The script has no spaces, because podman would split it into several arguments.
    test: [CMD, node, -e, "fetch('http://127.0.0.1:20180/readyz').then(({ok})=>process.exit(ok?0:1))"]
    interval: 10s
    timeout: 5s
    start_period: 2m

x-pd: &pd
  <<: *server
  environment:
    BRAID_ADDR: 0.0.0.0:2379
    BRAID_PD__STATUS_ADDR: 0.0.0.0:20180
    BRAID_DASHBOARD_ADDR: 0.0.0.0:2390
    # There is no TLS, so every container in the network "braid" has full access.
    BRAID_INSECURE: "true"
    BRAID_DATA_DIR: /var/lib/braid/pd
    BRAID_INITIAL_CLUSTER: pd1=pd1:2379,pd2=pd2:2379,pd3=pd3:2379

x-store: &store
  <<: *server
  depends_on: [pd1, pd2, pd3]
  environment:
    BRAID_ADDR: 0.0.0.0:20160
    BRAID_STATUS_ADDR: 0.0.0.0:20180
    BRAID_INSECURE: "true"
    BRAID_DATA_DIR: /var/lib/braid/store
    BRAID_PD: &members pd1:2379,pd2:2379,pd3:2379

services:
  pd1:
    <<: *pd
    command: pd --name pd1 --advertise-addr pd1:2379
    volumes: ["pd1:/var/lib/braid", /tmp]
  pd2:
    <<: *pd
    command: pd --name pd2 --advertise-addr pd2:2379
    volumes: ["pd2:/var/lib/braid", /tmp]
  pd3:
    <<: *pd
    command: pd --name pd3 --advertise-addr pd3:2379
    volumes: ["pd3:/var/lib/braid", /tmp]
  store1:
    <<: *store
    command: server --labels name=store1 --advertise-addr store1:20160
    volumes: ["store1:/var/lib/braid", /tmp]
  store2:
    <<: *store
    command: server --labels name=store2 --advertise-addr store2:20160
    volumes: ["store2:/var/lib/braid", /tmp]
  store3:
    <<: *store
    command: server --labels name=store3 --advertise-addr store3:20160
    volumes: ["store3:/var/lib/braid", /tmp]
  # A closed network cannot publish a port, and a second network would expose every port of pd1. This relays only the dashboard.
  dashboard:
    <<: *container
    restart: unless-stopped
    depends_on: [pd1]
    networks: [default, outside]
    ports: ["127.0.0.1:2390:2390"]
    entrypoint: [node, -e]
    command:
      - "net.createServer((browser) => stream.pipeline(browser, net.connect(2390, 'pd1'), browser, () => {})).listen(2390)"
  # Enter the bucket and its region, and create the two files under "secrets" below.
  archive:
    <<: *container
    profiles: [archive]
    # An archive has one writer, and a fixed name prevents scaling.
    container_name: braid-archive
    restart: unless-stopped
    stop_grace_period: 30s
    command: archive run s3://BUCKET/braid --keep 7d --base-every 24h --supervised
    volumes: [/tmp]
    networks: [default, outside]
    secrets: [backup.key, credentials]
    environment:
      BRAID_PD: *members
      BRAID_KEY_FILE: /run/secrets/backup.key
      AWS_SHARED_CREDENTIALS_FILE: /run/secrets/credentials
      AWS_REGION: us-east-1
      # For a server other than Amazon S3:
      # AWS_ENDPOINT_URL: https://s3.example.com
  cli:
    <<: *container
    profiles: [cli]
    networks: [default, outside]
    volumes: ["cli:/var/lib/braid", /tmp]
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    environment:
      BRAID_PD: *members

# User 1000 must be able to read these files.
secrets:
  backup.key: { file: secrets/backup.key }
  credentials: { file: secrets/credentials }

networks:
  # The servers have no TLS, so their network has no route to or from other machines.
  default:
    name: braid
    internal: true
  # For containers that publish a port or connect to S3. Never add a server to it.
  outside:

volumes:
  pd1:
  pd2:
  pd3:
  store1:
  store2:
  store3:
  cli:
