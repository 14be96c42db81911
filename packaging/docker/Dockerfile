# fed-node from its own Debian package. Build from the top of the sources:
#   docker build -f packaging/docker/Dockerfile -t fed-node .
FROM debian:bookworm AS build
WORKDIR /src
COPY . .
# Compiler, Rust in the version that Cargo.toml names, and what packing needs. RocksDB is compiled: half an hour on two cores, once.
RUN scripts/prerequisites package
RUN mkdir /out && make package OUT=/out

FROM debian:bookworm-slim
COPY --from=build /out/ /tmp/package/
# A node that only votes may lead, and the leader sends mail: TLS needs the public CAs.
RUN apt-get update \
 && apt-get install -y --no-install-recommends /tmp/package/fed-node_*.deb ca-certificates \
 && rm -rf /tmp/package /var/lib/apt/lists/*
COPY packaging/docker/entrypoint /usr/local/bin/fed-node-entrypoint
# Volumes take over the owner of the folder that they are mounted on.
RUN install -d -o fed-node -g fed-node -m 0700 /federation
# Nobody else has an account in here who could take them, and ports below 1024 may need a capability that containers do not have.
ENV FED_REDIRECT_LISTEN=127.0.0.1:5070 FED_AGI_LISTEN=127.0.0.1:4573
USER fed-node
VOLUME /var/lib/fed-node
# Peers; clients and metrics are on loopback inside the container.
EXPOSE 7401
ENTRYPOINT ["fed-node-entrypoint"]
CMD ["run"]
