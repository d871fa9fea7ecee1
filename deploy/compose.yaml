# Three nodes with TLS and hourly backups, a worker and `coord web`. See docs/operations/deploy.md.
name: coord

x-container: &container
  image: coord:local
  pull_policy: never
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Docker's default. Without it, Podman 4 kills a container immediately.
  stop_grace_period: 10s
  # By default, Docker keeps all logs, on the same disk as the nodes' data.
  logging:
    driver: json-file
    options: {max-size: 20m, max-file: "5"}

# Docker passes its proxy settings to every container, but a proxy cannot reach the nodes.
x-direct: &direct
  no_grpc_proxy: n1,n2,n3,${no_proxy:-localhost}

x-node: &node
  <<: *container
  restart: unless-stopped
  stop_grace_period: 30s
  # The default state quota is a third of this.
  mem_limit: ${NODE_MEMORY:-2g}
  depends_on:
    node-files: {condition: service_completed_successfully}
  environment:
    COORD_DATA_DIR: /var/lib/coord/data
    COORD_HTTP_LISTEN: 0.0.0.0:7600
    # A directory or an s3:// URL. For no scheduled backups, set it to "". If the cluster has
    # had some, also put COORD_BACKUP_DISABLED=true into node.env.
    COORD_BACKUP_DESTINATION: ${BACKUP_DESTINATION-/var/backups/coord}
    COORD_BACKUP_INTERVAL_MS: ${BACKUP_INTERVAL_MS:-3600000}
    COORD_BACKUP_KEEP: ${BACKUP_KEEP:-24}
  # Optional: COORD_* settings other than those above, and AWS_* credentials for backups.
  env_file:
    - {path: node.env, required: false}
  healthcheck:
    # Podman 4 splits the arguments of the CMD form at spaces.
    test:
      - CMD-SHELL
      - >-
        python -c 'from http.client import HTTPConnection;
        node = HTTPConnection("127.0.0.1:7600");
        node.request("GET", "/readyz");
        raise SystemExit(node.getresponse().status != 200)'
    interval: 5s
    timeout: 5s
    start_period: 2m

x-admin: &admin
  <<: *container
  environment:
    <<: *direct
    COORD_CREDENTIALS: /etc/coord/cluster/admin.credentials

# Copies the volume `config` to each node's own volume, without the CA key, the release key,
# credentials and other nodes' files. It first renews the certificates if they are half a year old.
x-distribute: &distribute |
  cd /etc/coord
  distribute() {
    if [ -n "$$(find cluster/n[123]/tls/node.crt -mtime +180)" ]; then
      coord init --dir cluster --renew || echo "certificate renewal failed" >&2
    fi
    for volume in /mnt/n1-config /mnt/n2-config /mnt/n3-config; do
      node=$${volume##*/}
      find . \( -name authority -o -name ca.key -o -name release.key -o -name '*credentials' \
        -o -type d -name 'n[0-9]*' ! -name "$${node%-config}" \) -prune -o -type f -print |
      while read -r file; do
        cmp -s "$$file" "$$volume/$$file" && continue
        install -D -m 600 "$$file" "$$volume/$$file.$$0"
        mv "$$volume/$$file.$$0" "$$volume/$$file"
      done
    done
  }
  trap 'kill $$!; exit 0' TERM
  distribute
  while [ "$$0" = hourly ]; do
    sleep 3600 & wait $$!
    distribute
  done

x-distributor: &distributor
  <<: *container
  network_mode: none
  volumes:
    - config:/etc/coord
    - n1-config:/mnt/n1-config
    - n2-config:/mnt/n2-config
    - n3-config:/mnt/n3-config

services:
  # Creates certificates, keys and configuration files if they are missing, and changes nothing else.
  init:
    <<: *container
    build: {context: .., dockerfile: deploy/Containerfile}
    pull_policy: build
    # Moves n1's permission to found the cluster to its volume, so that it is lost with that volume.
    command:
      - sh
      - -ec
      - |
        coord init --dir /etc/coord/cluster --nodes n1=n1,n2=n2,n3=n3
        if [ -d /etc/coord/cluster/n1/data ]; then
          [ -e /var/lib/coord/data/IDENTITY ] || coord bootstrap --data-dir /var/lib/coord/data
          rm -r /etc/coord/cluster/n1/data
        fi
    volumes: ["config:/etc/coord", "n1:/var/lib/coord"]

  node-files:
    <<: *distributor
    depends_on:
      init: {condition: service_completed_successfully}
    command: [sh, -ec, *distribute, once]

  # Nodes cannot renew their own certificates, because they lack the CA key.
  certificates:
    <<: *distributor
    restart: unless-stopped
    depends_on:
      node-files: {condition: service_completed_successfully}
    command: [sh, -ec, *distribute, hourly]

  n1:
    <<: *node
    command: coord serve --config /etc/coord/cluster/n1/coord.toml
    ports: ["127.0.0.1:7400:7400", "127.0.0.1:7600:7600"]
    volumes: ["n1:/var/lib/coord", "n1-config:/etc/coord:ro", "backups:/var/backups/coord"]
  n2:
    <<: *node
    command: coord serve --config /etc/coord/cluster/n2/coord.toml
    ports: ["127.0.0.1:7401:7400", "127.0.0.1:7601:7600"]
    volumes: ["n2:/var/lib/coord", "n2-config:/etc/coord:ro", "backups:/var/backups/coord"]
  n3:
    <<: *node
    command: coord serve --config /etc/coord/cluster/n3/coord.toml
    ports: ["127.0.0.1:7402:7400", "127.0.0.1:7602:7600"]
    volumes: ["n3:/var/lib/coord", "n3-config:/etc/coord:ro", "backups:/var/backups/coord"]

  # Gives the worker the release key, and its own user and token unless it has working ones.
  worker-credentials:
    <<: *admin
    depends_on:
      n1: {condition: service_healthy}
      n2: {condition: service_healthy}
      n3: {condition: service_healthy}
    command:
      - sh
      - -ec
      - |
        cmp -s /etc/coord/cluster/release.key /etc/coord-worker/release.key ||
          install -m 600 /etc/coord/cluster/release.key /etc/coord-worker/release.key
        file=/etc/coord-worker/credentials
        coord whoami --credentials $$file && exit
        coord user get worker || coord user create worker --role worker --role submitter
        rm -f $$file
        coord token create --user worker --out $$file
    volumes: ["config:/etc/coord:ro", "worker:/etc/coord-worker"]

  worker:
    <<: *container
    restart: unless-stopped
    # Longer than the 30 seconds that running tasks get to finish.
    stop_grace_period: 45s
    depends_on:
      worker-credentials: {condition: service_completed_successfully}
    working_dir: /app
    # WORKER_OPTIONS adds options, such as --processes 2.
    command: >-
      agentnode run ${AGENT_MODULE:-tasks.py} --slots ${WORKER_SLOTS:-8}
      --metrics-listen 0.0.0.0:7800 ${WORKER_OPTIONS:-}
    environment:
      <<: *direct
      COORD_CREDENTIALS: /etc/coord-worker/credentials
    # Optional: your handlers' API keys.
    env_file:
      - {path: worker.env, required: false}
    # Workspaces are in /tmp. Docker's tmpfs would keep them in memory, and forbid running programs.
    tmpfs: []
    volumes:
      - ${AGENT_DIR:-../examples/hello}:/app:ro
      - worker:/etc/coord-worker:ro
      # Anonymous, so that each replica has its own. The second is HOME, with the package caches.
      - /tmp
      - /var/lib/coord

  # Gives `coord web` the CA certificate, and none of the keys in the volume `config`.
  web-ca:
    <<: *container
    depends_on:
      init: {condition: service_completed_successfully}
    command: cp /etc/coord/cluster/n1/tls/ca.crt /etc/coord-web/ca.crt
    volumes: ["config:/etc/coord:ro", "web:/etc/coord-web"]

  # The dashboard and the HTTP API. Each request brings its own token.
  web:
    <<: *container
    restart: unless-stopped
    depends_on:
      web-ca: {condition: service_completed_successfully}
    # WEB_OPTIONS adds options, such as those of docs/operations/login.md.
    command: coord web --listen 0.0.0.0:7700 --ca /etc/coord-web/ca.crt --allow-host web ${WEB_OPTIONS:-}
    environment:
      <<: *direct
      COORD_ENDPOINTS: n1:7400,n2:7400,n3:7400
    ports: ["127.0.0.1:7700:7700"]
    volumes: ["web:/etc/coord-web:ro"]

  # The command line, as the administrator: docker compose run --rm cli coord status
  cli:
    <<: *admin
    profiles: [cli]
    volumes: ["config:/etc/coord:ro", "backups:/var/backups/coord"]

volumes:
  config:
  backups:
  worker:
  web:
  n1:
  n2:
  n3:
  n1-config:
  n2-config:
  n3-config:
