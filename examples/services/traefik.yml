# Traefik 3, on port 8001, in front of each service that has the tag `traefik.enable=true`.
#
#     traefik --configfile traefik.yml
#
# It needs a daemon on this machine with `http = 8500`. A request for the host NAME.localhost goes to the service NAME.

global:
  checkNewVersion: false

entryPoints:
  web:
    address: :8001

providers:
  # The default of 2s would delay a change that follows another.
  providersThrottleDuration: 100ms
  consulCatalog:
    endpoint:
      address: 127.0.0.1:8500
    # Blocking queries instead of a poll every 15 seconds.
    watch: true
    exposedByDefault: false
    defaultRule: Host(`{{ .Name }}.localhost`)
