# A small application that counts its visits through the daemon beside it. In this directory:
#
#   docker compose up -d --build --wait
#   curl localhost:8000
#   docker compose exec chinwag chinwag get visits
#
# The application can't open the daemon's socket, so it uses the port of `--http`, which needs a token. The service `token`
# writes that token to a volume, and then ends. The application mounts only that volume, and never the daemon's data, which has
# the member's key. `docker compose down -v` deletes all data.

x-unprivileged: &unprivileged
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]

services:
  token:
    <<: *unprivileged
    build: ..
    # The command works while the daemon is stopped. The rename keeps the application from reading half a token.
    entrypoint: ["sh", "-c", "chinwag config token --write > /token/new && mv /token/new /token/write"]
    volumes: ["data:/var/lib/chinwag", "token:/token"]

  chinwag:
    <<: *unprivileged
    build: ..
    # The port has no TLS. It is not in `ports`, so it is not published beyond this machine.
    command: ["daemon", "--name", "ada", "--init", "home", "--http", "0.0.0.0:8500"]
    restart: unless-stopped
    volumes: ["data:/var/lib/chinwag"]
    depends_on:
      token: { condition: service_completed_successfully }
    healthcheck:
      test: [CMD, chinwag, status]
      interval: 2s
      timeout: 5s
      start_period: 10s

  visits:
    <<: *unprivileged
    image: python:3-slim
    user: nobody
    command: ["python3", "/app/visits.py", "0.0.0.0:8000"]
    # Python ignores SIGTERM if it is a container's first process.
    init: true
    restart: unless-stopped
    environment:
      CHINWAG_URL: http://chinwag:8500
      CHINWAG_TOKEN_FILE: /token/write
    ports: ["127.0.0.1:${VISITS_PORT:-8000}:8000"]
    volumes: [".:/app:ro", "token:/token:ro"]
    depends_on:
      chinwag: { condition: service_healthy }
    # It only connects, because a request would count as a visit.
    healthcheck:
      test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/8000"]
      interval: 2s
      timeout: 5s
      start_period: 10s

volumes:
  data:
  token:
