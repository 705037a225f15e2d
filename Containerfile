# The image of the CLI and of unattended runs: a static binary and CA certificates. Build it with `podman build --tag tsinfra .`

# Keep this version equal to RUST_VERSION in .ci/versions.
FROM docker.io/library/rust:1.100.1-slim-bookworm AS build
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates musl-tools
RUN rustup target add "$(uname -m)-unknown-linux-musl"
RUN cargo install --locked cargo-bundle-licenses --version 4.2.0
WORKDIR /source
COPY . .
RUN cargo install --locked --path . --target "$(uname -m)-unknown-linux-musl" --root /built
RUN cargo bundle-licenses --format yaml --output /built/THIRD-PARTY.yaml
RUN mkdir /work

FROM scratch
# Webhooks and some API servers have certificates from a public CA.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /built/bin/tsinfra /bin/
COPY --from=build /source/LICENSE /built/THIRD-PARTY.yaml /licenses/
COPY --from=build --chown=65532:65532 /work /work
USER 65532:65532
WORKDIR /work
ENTRYPOINT ["/bin/tsinfra"]
