#!/bin/bash
# The first start of a machine on EC2. As user data by hand, put an address of the binary for $${binary_url}, and the public
# address of the machine for $${address}; main.tf does that.
set -euo pipefail
directory=/opt/kafka
mkdir -p "$directory" /var/lib/ottla

# The disk of its own comes a moment after the machine; it is formatted once.
disk=/dev/nvme1n1
for _ in $(seq 60); do [ -b "$disk" ] || sleep 2; done
blkid "$disk" || mkfs.ext4 "$disk"
echo "$disk /var/lib/ottla ext4 noatime,nofail 0 2" >> /etc/fstab
mount /var/lib/ottla

apt-get update && apt-get install -y --no-install-recommends ca-certificates curl
curl --fail --location --output /usr/local/bin/ottla "${binary_url}"
chmod +x /usr/local/bin/ottla
ottla install-tools "$directory"
useradd --system --home-dir /var/lib/ottla kafka
chown kafka: /var/lib/ottla

cat > "$directory/config/zookeeper.properties" <<PROPERTIES
dataDir=/var/lib/ottla/zookeeper
clientPort=2181
clientPortAddress=127.0.0.1
maxClientCnxns=100
advertised.listeners=ZOOKEEPER://localhost:2181
PROPERTIES
cat > "$directory/config/server.properties" <<PROPERTIES
broker.id=1
zookeeper.connect=localhost:2181
log.dirs=/var/lib/ottla/kafka
listeners=SASL_SSL://:9092
advertised.listeners=SASL_SSL://${address}:9092
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
PROPERTIES

# The authority and the password are on the disk that stays. The lines about listeners are above.
certs=/var/lib/ottla/certs
chmod 600 "$directory/config/server.properties"
ottla certs "$certs" --host "${address}" | grep -v 'CONTROLLER\|\.controller\.' >> "$directory/config/server.properties"
chown -R kafka: "$certs" "$directory/config/server.properties"
cat "$certs/ca.pem" "$certs/admin.properties" > /dev/console

for part in zookeeper kafka; do
  properties=$([ $part = kafka ] && echo server || echo zookeeper).properties
  cat > "/etc/systemd/system/$part.service" <<UNIT
[Unit]
After=network-online.target zookeeper.service
[Service]
User=kafka
ExecStart=$directory/bin/$part-server-start.sh $directory/config/$properties
Restart=on-failure
LimitNOFILE=1048576
NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=yes
ReadWritePaths=/var/lib/ottla
[Install]
WantedBy=multi-user.target
UNIT
done
systemctl enable --now zookeeper kafka
