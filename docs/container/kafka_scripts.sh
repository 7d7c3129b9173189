#!/bin/sh
# Install Kafka's scripts and the start scripts of other images at the paths that compose files use.
# Usage: kafka_scripts.sh [ROOT], where ROOT replaces /.
set -eu
root=${1:-}
mkdir -p "$root/usr/bin" "$root/opt/kafka/config" "$root/opt/bitnami/kafka/config/certs" # where commands write JAAS files

script() { # PATH COMMAND
    mkdir -p "$(dirname "$root$1")"
    printf '#!/bin/sh\nexec %s "$@"\n' "$2" >"$root$1"
    chmod 755 "$root$1"
}

for name in $(pykbroker --list-scripts | sed -n 's/^ *\(kafka-[a-z-]*\).*/\1/p'); do
    script "/usr/bin/$name" "pykbroker $name"
    ln -sf "$name" "$root/usr/bin/$name.sh"
done
ln -sfn ../../usr/bin "$root/opt/kafka/bin"
ln -sfn ../../../usr/bin "$root/opt/bitnami/kafka/bin"

for run in /etc/kafka/docker/run /opt/bitnami/scripts/kafka/run.sh /run.sh /usr/bin/start-kafka.sh; do
    script $run "pykbroker container serve"
done
script /etc/confluent/docker/run "pykbroker container confluent-run"
script /usr/bin/schema-registry-start "pykbroker registry --config"
for entry in /opt/bitnami/scripts/kafka/entrypoint.sh /entrypoint.sh; do
    script $entry "pykbroker container"
done
