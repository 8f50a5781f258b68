# syntax=docker/dockerfile:1
# The image of Ringward. From the root of the repository: docker build -f deploy/Dockerfile -t ringward .
# What it is, and how it is run: deploy/README.md. Its steps are in deploy/image/build.

FROM rust:1.100-slim-trixie AS toolchain

FROM python:3.14-slim-trixie AS base
# Debian's newest, with its fixes: hence no versions of packages.
# hadolint ignore=DL3008
RUN apt-get update \
  && apt-get upgrade -y \
  && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
    ca-certificates serf tini tzdata tzdata-legacy \
  && rm -rf /var/lib/apt/lists/* \
  && groupadd --gid 10001 ringward \
  && useradd --uid 10001 --gid 10001 --home-dir /data --no-create-home --shell /usr/sbin/nologin ringward \
  && install --directory --owner=10001 --group=10001 /data \
  && install --directory /config /etc/ringward/config \
  && for extension in .yaml .yml .json .toml .properties .props .prop .hcl .tfvars .dotenv .env .ini ""; do \
    ln -s "/config/config$extension" /etc/ringward/config/ || exit; done
# The base has no bytecode, and nobody may write it later, so each start would compile the standard library.
RUN python3 -m compileall -f -q -j 0 --invalidation-mode checked-hash -x '/(site-packages|tests?)/' /usr/local/lib/python3.14

FROM base AS build
# hadolint ignore=DL3008
RUN apt-get update \
  && apt-get install -y --no-install-recommends gcc libc6-dev \
  && rm -rf /var/lib/apt/lists/*
COPY --from=toolchain /usr/local/rustup /usr/local/rustup
COPY --from=toolchain /usr/local/cargo /usr/local/cargo
ENV RUSTUP_HOME=/usr/local/rustup \
    CARGO_HOME=/usr/local/cargo \
    PATH=/usr/local/cargo/bin:$PATH \
    PIP_NO_CACHE_DIR=1
WORKDIR /src
COPY deploy/image deploy/image
RUN deploy/image/build tools
COPY requirements.txt ./
RUN deploy/image/build requirements
COPY native native
RUN deploy/image/build crates
COPY pyproject.toml setup.py README.md LICENSE ./
COPY bench bench
COPY cluster cluster
COPY engine engine
COPY examples examples
COPY proto proto
COPY sdk sdk
COPY src src
COPY storage storage
RUN deploy/image/build program && deploy/image/build zones && deploy/image/build bill

FROM base
RUN rm -r /usr/local/bin/pip* /usr/local/lib/python3.14/site-packages/pip* /usr/local/lib/python3.14/ensurepip
ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Ringward" \
      org.opencontainers.image.description="A distributed, clustered authorization check service that speaks Permify's wire contract" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
COPY --from=build /opt/ringward /opt/ringward
# A published port cannot reach the container's loopback interface. Any server.host takes precedence over the default.
ENV PATH=/opt/ringward/bin:/usr/local/bin:/usr/bin:/bin \
    HOME=/data \
    XDG_DATA_HOME=/data \
    PYTHONDONTWRITEBYTECODE=1 \
    RINGWARD_SERVER_DEFAULT_HOST=::
USER 10001:10001
# A configuration file is found in /etc/ringward/config, or, as in Permify's image, in /config. The links above also
# cover the names that a node does not read, so that such a file stops the start.
WORKDIR /etc/ringward
VOLUME ["/data"]
# gRPC, REST, peers, and metrics with probes
EXPOSE 3478 3476 5000 9464
HEALTHCHECK --interval=10s --timeout=5s --start-period=90s --retries=3 CMD ["ringward", "health", "--address="]
# The first process of a container hears no signal it has no answer to, as Python has none while it loads.
ENTRYPOINT ["tini", "--", "ringward"]
CMD ["serve"]
