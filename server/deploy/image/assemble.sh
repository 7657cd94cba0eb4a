#!/bin/sh
# Lays out the image's root directory: a shell, Ottla under the names of Kafka's scripts, a user without rights.
#
#   assemble.sh ROOT OTTLA BASH BUSYBOX        all three programs statically linked
#
# The Dockerfile runs it; without Docker the directory does as well with chroot.
set -eu
root=$1 ottla=$2 bash=$3 busybox=$4

for directory in bin dev etc proc tmp usr/bin var/lib/ottla opt/kafka; do
  mkdir -p "$root/$directory"
done
cp "$ottla" "$root/usr/bin/ottla"
cp "$bash" "$root/bin/bash"
cp "$busybox" "$root/bin/busybox"
for tool in sh awk cat cp cut echo env grep head hostname id kill less ls mkdir mv nc ping ps pwd rm sed sleep tail tr vi wget; do
  ln -sf busybox "$root/bin/$tool"
done
echo 'kafka:x:1000:1000::/opt/kafka:/bin/bash' > "$root/etc/passwd"
echo 'kafka:x:1000:' > "$root/etc/group"
echo 'hosts: files dns' > "$root/etc/nsswitch.conf"

# As Kafka's archive is, with a configuration for containers.
chroot "$root" /usr/bin/ottla install-tools /opt/kafka
cp "$(dirname "$0")"/*.properties "$root/opt/kafka/config/"
# Paths that Testcontainers, and compose files for other images, name.
mkdir -p "$root/etc/confluent/docker" "$root/etc/kafka/docker" "$root/etc/kafka/secrets" "$root/opt/bitnami" "$root/usr/sbin"
script() {
  printf '#!/bin/sh\n%s\n' "$2" > "$root/etc/$1"
  chmod 755 "$root/etc/$1"
}
script kafka/docker/run 'exec /usr/bin/ottla entrypoint kafka-server-start.sh /opt/kafka/config/server.properties'
script confluent/docker/bash-config ''
script confluent/docker/ensure ''
script confluent/docker/configure '/usr/bin/ottla entrypoint --print-properties > /etc/kafka/kafka.properties'
script confluent/docker/launch 'exec /usr/bin/ottla kafka-server-start /etc/kafka/kafka.properties'
# Testcontainers appends a `kafka-storage format` to `configure`, for example to add a user.
script confluent/docker/run 'if grep -q kafka-storage /etc/confluent/docker/configure; then /etc/confluent/docker/configure; fi
exec /etc/kafka/docker/run'
ln -sfn /opt/kafka "$root/opt/bitnami/kafka"
# Docker gives a new volume the owner of the directory that it is mounted at.
for directory in /var/lib/kafka /var/lib/kafka/data /var/lib/zookeeper/data /var/lib/zookeeper/log /bitnami/kafka /bitnami/kafka/data /bitnami/zookeeper /kafka; do
  install -d -o 1000 -g 1000 "$root$directory"
done
chown -R 1000:1000 "$root/etc/confluent" "$root/etc/kafka" "$root/opt/kafka" "$root/var/lib/ottla"
chmod 1777 "$root/tmp"
