# The tutorial's service and the CLI, for mosaik.yaml. From the root of the repository:
#   docker build -f deploy/kv.Containerfile -t registry.example/kv:1 .

FROM rust:1.100-slim-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --locked --profile production -p kv -p mosaik-cli --no-default-features

FROM debian:bookworm-slim
# Administration needs the data directory, so the CLI is in the service's image.
COPY --from=build /src/target/production/kv /src/target/production/mosaik /usr/local/bin/
USER 4400:4400
EXPOSE 4400/udp 4400/tcp 9400/tcp
ENTRYPOINT ["kv"]
