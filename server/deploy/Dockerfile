# Ottla with Kafka's scripts in /opt/kafka. From the top of the repository:
#   docker build -f server/deploy/Dockerfile -t ottla/kafka .
FROM rust:1.100-trixie AS build
# `--build-arg DIST_OPTIONS=--pgo` optimises the broker by a profile.
ARG DIST_OPTIONS=
# The playground links to this address, if there is one.
ARG OTTLA_REPOSITORY=
WORKDIR /ottla
COPY . .
RUN cargo xtask dist $DIST_OPTIONS && mv target/dist/ottla-*/ /archive

FROM debian:stable-slim AS root
RUN apt-get update && apt-get install -y --no-install-recommends bash-static busybox-static
COPY --from=build /archive/ottla /ottla
COPY server/deploy/image /image
RUN /image/assemble.sh /root-of-image /ottla /bin/bash-static /bin/busybox

FROM scratch AS plain
COPY --from=root /root-of-image /
COPY --from=build /archive/LICENSE /archive/THIRD-PARTY-NOTICES.txt /usr/share/doc/ottla/
# For identity providers at https addresses.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
USER 1000:1000
WORKDIR /opt/kafka
# A file without `listeners` means every interface here, since Docker publishes ports only on request.
ENV PATH=/opt/kafka/bin:/usr/bin:/bin OTTLA_IN_CONTAINER=true
VOLUME /var/lib/ottla
EXPOSE 2181 9092 8080
HEALTHCHECK --interval=5s --start-period=30s CMD ["wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8080/ready"]
# It hears KAFKA_… and ZOOKEEPER_… variables: see server/deploy/README.md.
ENTRYPOINT ["/usr/bin/ottla", "entrypoint"]
CMD ["kafka-server-start.sh", "config/server.properties"]

# `--target java` also runs the JARs that are mounted or copied below /usr/share/java/plugins.
FROM eclipse-temurin:21-jdk AS java
COPY --from=plain /usr/bin/ottla /usr/bin/
COPY --from=plain /usr/share/doc/ottla /usr/share/doc/ottla
COPY --from=apache/kafka:4.3.1 /opt/kafka/libs /usr/share/java/kafka
RUN mkdir -p /usr/share/java/plugins && install -d -o 1000 -g 1000 /var/lib/ottla
VOLUME /var/lib/ottla
USER 1000:1000
ENV CONNECT_PLUGIN_PATH=/usr/share/java/plugins
EXPOSE 8083
ENTRYPOINT ["/usr/bin/ottla", "entrypoint"]
CMD ["connect-distributed"]

# The last stage is the default.
FROM plain
