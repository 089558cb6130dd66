# SPDX-License-Identifier: Apache-2.0
# One image for all daemons, the CSI driver and the command: docker build -t tercet -f packaging/container/Dockerfile .
FROM debian:12 AS build
COPY --from=mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
COPY . /tercet
RUN apt-get update && \
    apt-get install -y --no-install-recommends ca-certificates && \
    /tercet/packaging/install-gcc && \
    /tercet/tools/package --output=/packages

FROM debian:12-slim
COPY --from=build /packages/*.deb /packages/
RUN apt-get update && \
    apt-get install -y --no-install-recommends ca-certificates systemd-standalone-sysusers /packages/*.deb && \
    rm -rf /packages /var/lib/apt/lists/*
CMD ["tercet", "--help"]
