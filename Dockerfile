# The controller and the command, as a static binary in an empty image:
#
#   docker build -t sluice .

FROM rust:1.95-alpine AS build
# ring, the TLS provider, compiles a little C.
RUN apk add --no-cache build-base
WORKDIR /sluice
# Everything but what .dockerignore names: Cargo needs the whole workspace, whatever folders it has.
COPY . .
# On Alpine Rust links statically against musl. There are no cache mounts, because they need BuildKit.
RUN cargo build --profile shipped --locked --package kube-sluice --bin sluice \
    && cp target/shipped/sluice /usr/local/bin/sluice

FROM scratch
COPY --from=build /usr/local/bin/sluice /sluice
COPY LICENSE /LICENSE
# Nobody, and no name for it: the chart runs as the same.
USER 65532:65532
ENTRYPOINT ["/sluice"]
