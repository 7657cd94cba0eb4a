# Ottla with Kafka's scripts in /opt/kafka. From the top of the repository:
#   docker build -f server/deploy/Dockerfile -t ottla/kafka .
FROM rust:1.95-trixie AS page
WORKDIR /ottla
COPY . .
RUN cargo xtask page

FROM rust:1.95-alpine AS build
RUN apk add --no-cache musl-dev gcc
WORKDIR /ottla
COPY . .
COPY --from=page /ottla/dist dist
RUN cargo build --release --package ottla-server

FROM debian:stable-slim AS root
RUN apt-get update && apt-get install -y --no-install-recommends bash-static busybox-static
COPY --from=build /ottla/target/release/ottla /ottla
COPY server/deploy/image /image
RUN /image/assemble.sh /root-of-image /ottla /bin/bash-static /bin/busybox

FROM scratch
COPY --from=root /root-of-image /
# For identity providers at https addresses.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
USER 1000:1000
WORKDIR /opt/kafka
ENV PATH=/opt/kafka/bin:/usr/bin:/bin
VOLUME /var/lib/ottla
EXPOSE 2181 9092 8080
HEALTHCHECK --interval=5s --start-period=30s CMD ["wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8080/ready"]
# It hears KAFKA_… and ZOOKEEPER_… variables: see server/deploy/README.md.
ENTRYPOINT ["/usr/bin/ottla", "entrypoint"]
CMD ["kafka-server-start.sh", "config/server.properties"]
