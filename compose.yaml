# Three daemons that form one overlay by themselves:
#
#   docker compose up -d --build --wait
#   docker compose exec ada chinwag members
#   docker compose exec bob chinwag set greeting hello --wait all
#   docker compose exec eve chinwag get greeting
#
# ada founds the overlay and keeps an invite in a file on a volume; the others wait for that file. Each has a volume for its
# data, so `docker compose down` and `up` bring the same members back, also with new addresses: the file has the current one
# of ada. For another member, add a service like bob. `docker compose down -v` deletes all data.

x-daemon: &daemon
  # Without `image`, each service gets its own tag of the one cached build. Concurrent builds of one tag fail.
  build: .
  restart: unless-stopped
  # The daemon needs no privilege, and writes only to its volumes.
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # For the runtime directory, which has the daemon's socket.
  tmpfs: [/tmp]
  # The daemon says goodbye and ends within two seconds.
  stop_grace_period: 5s
  # Fails if this daemon doesn't work or still waits for its first keys, not if other members are offline.
  healthcheck:
    test: [CMD, chinwag, status]
    interval: 10s
    timeout: 5s
    start_period: 10s

services:
  ada:
    <<: *daemon
    command: [daemon, --name, ada, --init, home, --invite-to, /invite/token]
    volumes: ["ada:/var/lib/chinwag", "invite:/invite"]
  bob:
    <<: *daemon
    command: [daemon, --name, bob, --join, "@/invite/token"]
    volumes: ["bob:/var/lib/chinwag", "invite:/invite:ro"]
  eve:
    <<: *daemon
    command: [daemon, --name, eve, --join, "@/invite/token"]
    volumes: ["eve:/var/lib/chinwag", "invite:/invite:ro"]

volumes:
  ada:
  bob:
  eve:
  invite:
