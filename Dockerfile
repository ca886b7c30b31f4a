# A daemon in a container. Builds from a checkout alone: docker build -t chinwag .
#
#   docker run -d --network host -v chinwag:/var/lib/chinwag --name ada chinwag daemon --name ada
#   docker exec ada chinwag init home
#
# The arguments are those of `chinwag`, so `docker run --rm -it chinwag lab` works too.
# A relay has no status to check: docker run -d --network host -v relay:/var/lib/chinwag --no-healthcheck chinwag relay serve CODE
# Three daemons that form an overlay by themselves: compose.yaml.
FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
# .git is not copied: docker build --build-arg CHINWAG_COMMIT=$(git rev-parse --short=10 HEAD) .
ARG CHINWAG_COMMIT
RUN cargo build --release --locked --bin chinwag

# A release replaces this stage with its unpacked archive, and so builds nothing: docker build --build-context program=DIR .
FROM scratch AS program
COPY --from=build /src/target/release/chinwag /

FROM debian:bookworm-slim
LABEL org.opencontainers.image.title="chinwag" \
      org.opencontainers.image.description="A gossip-based peer-to-peer overlay daemon" \
      org.opencontainers.image.licenses="MIT OR Apache-2.0"
# The daemon needs no privilege, and runs as any user (`--user`). It must own its data and runtime directories, so it creates
# them itself, inside sticky ones that all users may write. A new volume takes the mode of the directory that it covers.
RUN useradd --uid 10001 --no-create-home --home-dir /var/lib/chinwag chinwag \
    && install -d -m 1777 /var/lib/chinwag /invite /token
COPY --from=program /chinwag /usr/local/bin/
# A number, because Kubernetes can't check `runAsNonRoot` for a name.
USER 10001
ENV CHINWAG_DATA=/var/lib/chinwag/data CHINWAG_RUNTIME_DIR=/tmp/chinwag
VOLUME /var/lib/chinwag
EXPOSE 7171/tcp 7171/udp
# Fails if this daemon doesn't work, not if other members are offline. A lab has several daemons, and is judged by its first.
HEALTHCHECK --interval=30s --timeout=5s --start-period=10s CMD chinwag status || chinwag --overlay lab -n alpha status || exit 1
# As the first process the daemon also reaps orphans: no init is needed.
ENTRYPOINT ["chinwag"]
CMD ["daemon"]
