#!/bin/bash
# The first start of a machine on EC2, on a new disk or on that of an earlier machine.
# main.tf fills in the next three values. As user data by hand, write them in yourself.
# shellcheck disable=SC2016
url='${binary_url}' host='${address}' volume='${volume_id}'
# These matter only in a cluster, where the secret is the ARN of a parameter.
# shellcheck disable=SC2016
id='${node_id}' join='${join}' secret='${secret}' replicas='${replicas}'
# The ARN of the parameter that gets client.properties.
# shellcheck disable=SC2016
client='${client}'
[[ $client = arn:* ]] || client=''
[[ $secret = arn:* ]] || id=1 secret='' replicas=1
in_sync=$((replicas / 2 + 1))
set -euo pipefail
data=/var/lib/ottla
certs=$data/certs
mkdir -p "$data" /etc/ottla

# The disk comes a moment after the machine. Its number among the NVMe devices varies, and Xen has none.
for _ in $(seq 300); do
  for disk in /dev/xvdf "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_$(tr -d - <<< "$volume")"; do
    [ -e "$disk" ] || continue
    # blkid also fails on a disk that it cannot read, so that is ruled out first.
    head -c 1M "$disk" > /dev/null
    blkid --probe "$disk" || if [ $? = 2 ]; then mkfs.ext4 "$disk"; fi
    break 2
  done
  sleep 2
done
grep -qs " $data " /etc/fstab || echo "$disk $data ext4 noatime,nofail,x-systemd.growfs 0 2" >> /etc/fstab
mountpoint -q "$data" || mount "$data"

command -v curl || { apt-get update && apt-get install -y --no-install-recommends ca-certificates curl; }
# A download breaks when the machine gets its lasting address.
curl --fail --location --retry 5 --retry-all-errors --speed-time 30 --output /usr/local/bin/ottla "$url"
chmod +x /usr/local/bin/ottla
ottla install-tools /opt/kafka
id kafka || useradd --system --home-dir "$data" kafka

# Writes a unit: its name, the arguments of ottla, and the unit that stops after it.
write_unit() {
  cat > "/etc/systemd/system/$1.service" <<UNIT
[Unit]
After=network-online.target $3
RequiresMountsFor=$data
StartLimitIntervalSec=0
[Service]
User=kafka
WorkingDirectory=$data
ExecStart=/usr/local/bin/ottla $2
Restart=on-failure
RestartSec=2
KillMode=mixed
OOMPolicy=continue
LimitNOFILE=1048576
NoNewPrivileges=yes
PrivateTmp=yes
ProtectSystem=strict
ProtectHome=yes
ReadWritePaths=$data
[Install]
WantedBy=multi-user.target
UNIT
}

# The authority, the password and the owner's own settings are on the disk that stays.
umask 077
touch "$data/local.properties"
mkdir -p "$data/files"

# Runs a command of the Parameter Store, on the parameter whose ARN comes first.
parameter() {
  local arn=$1
  shift
  aws ssm "$@" --region "$(cut -d: -f4 <<< "$arn")" --name "/$(cut -d/ -f2- <<< "$arn")"
}
[ -z "$secret$client" ] || command -v aws || { apt-get update && apt-get install -y --no-install-recommends awscli; }

# The first node of a cluster hands its authority and its password to the others.
until [ -z "$secret" ] || [ -s "$certs/admin.password" ]; do
  shared=$(parameter "$secret" get-parameter --with-decryption --query Parameter.Value --output text) || shared=
  case $id,$shared in
    1,none) break ;;
    *,none | *,) sleep 5 ;;
    # The cluster exists, so an empty disk joins it, also on the first machine.
    *) touch "$data/joins" && base64 -d <<< "$shared" | tar -xzC "$data" ;;
  esac
done
[ -e "$data/joins" ] || join=
security=$(ottla certs "$certs" --host "$host" | grep -v '^#\|listeners=')
while [ -n "$secret" ] && [ -z "$join" ]; do
  tar -czC "$data" certs/{ca.pem,ottla-ca.key,admin.password} | base64 |
    parameter "$secret" put-parameter --overwrite --type SecureString --value file:///dev/stdin && break
  sleep 5
done

bound=127.0.0.1 told=127.0.0.1 command=up
[ -z "$secret" ] || bound='' told=$host
[ "$id" = 1 ] || command=server
[ -z "$join" ] || command+=" --join $join"
roles="process.roles=broker,controller
listeners=SASL_SSL://:9092,CONTROLLER://$bound:9093
advertised.listeners=SASL_SSL://$host:9092,CONTROLLER://$told:9093"
controller=

# An earlier release kept the metadata in a process of its own. That stays, and now demands the node's certificate.
if [ -e "$data/zookeeper/meta.properties" ]; then
  controller=ottla-controller.service
  roles="process.roles=broker
listeners=SASL_SSL://:9092
advertised.listeners=SASL_SSL://$host:9092"
  cat > /etc/ottla/controller.properties <<PROPERTIES
$security
process.roles=controller
$(grep '^node.id=' "$data/zookeeper/meta.properties")
listeners=CONTROLLER://$bound:9093
advertised.listeners=CONTROLLER://$told:9093
controller.quorum.bootstrap.servers=127.0.0.1:9093
log.dirs=$data/zookeeper
ottla.http.listeners=
ottla.zookeeper.secure.listeners=127.0.0.1:2182
PROPERTIES
fi

[ -n "$join" ] || roles+="
controller.quorum.bootstrap.servers=127.0.0.1:9093"
[ "$id" != 1 ] || roles+="
connect.ottla.connect.file.roots=$data/files"
cat - "$data/local.properties" > /etc/ottla/server.properties <<PROPERTIES
$security
$roles
node.id=$id
log.dirs=$data/kafka
default.replication.factor=$replicas
min.insync.replicas=$in_sync
offsets.topic.replication.factor=$replicas
transaction.state.log.replication.factor=$replicas
transaction.state.log.min.isr=$in_sync
share.coordinator.state.topic.replication.factor=$replicas
share.coordinator.state.topic.min.isr=$in_sync
ottla.https.listeners=0.0.0.0:8443
ottla.zookeeper.secure.listeners=0.0.0.0:2181
PROPERTIES

# The services run on the first node, and clients reach them through its port 8443.
first=$host
[ "$id" = 1 ] || first=$(cut -d: -f1 <<< "$join")
cat > "$data/client.properties" <<PROPERTIES
bootstrap.servers=$host:9092
ottla.console.url=https://$first:8443
schema.registry.url=https://$first:8443/console/api/registry
ottla.connect.url=https://$first:8443/console/api/connect
ottla.sql.url=https://$first:8443/console/api/sql
ottla.lake.url=https://$first:8443/console/api/lake
basic.auth.credentials.source=USER_INFO
basic.auth.user.info=admin:$(cat "$certs/admin.password")
$(grep -v '^ssl.truststore.location' "$certs/admin.properties")
ssl.truststore.certificates=$(awk '{ printf "%s\\n", $0 }' "$certs/ca.pem")
PROPERTIES

# The user's number may differ from that on an earlier machine.
chown -R kafka: "$data" /etc/ottla
umask 022
write_unit ottla "$command /etc/ottla/server.properties" "$controller"
if [ -n "$controller" ]; then
  write_unit ottla-controller 'server /etc/ottla/controller.properties' ''
  systemctl enable --now ottla-controller
fi
systemctl enable --now ottla

# Whoever may read the serial console gets the authority's certificate, and no password.
cat "$certs/ca.pem" > /dev/console
while [ -n "$client" ]; do
  parameter "$client" put-parameter --overwrite --type SecureString --value file:///dev/stdin < "$data/client.properties" && break
  sleep 5
done
