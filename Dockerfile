# The controller and the command, as a static binary in an empty image:
#
#   docker build -t sluice .
#   docker build -t sluice --build-arg PROFILE=source .     # for a trial: a faster build of a slower controller
#   docker build -t sluice --build-arg PROFILE=shipped .    # with link-time optimisation, as released; a slower build

FROM rust:1.100-alpine AS build
# ring, the TLS provider, compiles a little C.
RUN apk add --no-cache build-base
WORKDIR /sluice
# Everything but what .dockerignore names: Cargo needs the whole workspace, whatever folders it has.
COPY . .
ARG PROFILE=release
# On Alpine Rust links statically against musl. There are no cache mounts, because they need BuildKit.
RUN cargo build --profile "$PROFILE" --locked --package kube-sluice --bin sluice \
    && cp "target/$PROFILE/sluice" /usr/local/bin/sluice

FROM scratch
LABEL org.opencontainers.image.source=https://github.com/sluice-dev/sluice
COPY --from=build /usr/local/bin/sluice /sluice
COPY LICENSE /LICENSE
# The same unprivileged user as in the chart. It is numeric, so that `runAsNonRoot` can verify it.
USER 65532:65532
ENTRYPOINT ["/sluice"]
