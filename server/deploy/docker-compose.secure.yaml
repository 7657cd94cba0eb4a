# One node with all services, TLS, passwords and ACLs: docker-compose -f docker-compose.secure.yaml up --build
#
#   docker exec kafka kafka-topics.sh --bootstrap-server localhost:9092 \
#       --command-config /var/lib/ottla/certs/admin.properties --list
#   docker cp kafka:/var/lib/ottla/certs/ca.pem .
#
# The console is at https://localhost:8443/console/, for the user admin with the password in certs/admin.password.
# KAFKA_HOST is the name by which clients reach this machine. docs/security.md says how users are made.
services:
  kafka:
    build:
      context: ../..
      dockerfile: server/deploy/Dockerfile
    image: ottla/kafka
    pull_policy: never
    container_name: kafka
    command:
      - bash
      - -ec
      - |
        cd /var/lib/ottla
        ottla certs certs --host ${KAFKA_HOST:-localhost} > server.properties
        exec ottla up server.properties --override ottla.https.listeners=0.0.0.0:8443
    stop_grace_period: 90s
    ports: ["9092:9092", "8443:8443"]
    volumes: ["secure:/var/lib/ottla"]
    restart: unless-stopped

volumes:
  secure:
