#!/usr/bin/env bash
# Start a Kubernetes cluster of five nodes on this machine, run a command in its network, and stop the cluster.
# Usage: cluster.sh WORK COMMAND..., after prepare.sh. This needs root, cgroups v1, iproute2 and openssl.
#
# The command gets a clean environment, in which TEST_KUBERNETES_DIR is WORK. Logs and volumes stay in WORK/state until the next run.
# Everything runs in new namespaces, in cgroups below the caller's, and with the kernel's global settings read-only.
# The network has no route to anywhere else. Do not add one, because the kubelets have no authentication.
# There is no kube-proxy, so only headless Services work.
set -euo pipefail
self=$(realpath "$0")
work=$(realpath "$1")
shift
state=$work/state
nodes=(1 2 3 4 5)
unshare=(unshare --net --uts --ipc --cgroup --pid --kill-child --mount-proc)

spawn() { # LOG_NAME COMMAND...
  "${@:2}" </dev/null >>"$state/$1.log" 2>&1 &
}

wait_until() {
  local deadline=$((SECONDS + 240))
  while ((SECONDS < deadline)); do
    "$@" &>/dev/null && return
    sleep 1
  done
  "$@"
}

# Move this shell into a new child of each of its cgroups, and print their paths.
enter_cgroups() { # NAME
  local controller path parent
  while IFS=: read -r _ controller path; do
    controller=${controller#name=}
    parent=/sys/fs/cgroup/${controller:-unified}$path
    mkdir "$parent/$1"
    echo "$parent/$1"
    if [ "$controller" = cpuset ]; then
      cat "$parent/cpuset.cpus" >"$parent/$1/cpuset.cpus"
      cat "$parent/cpuset.mems" >"$parent/$1/cpuset.mems"
    fi
    # By default, the whole cluster would get as much CPU time as one other process.
    if [ -e "$parent/$1/cpu.shares" ]; then
      echo 4096 >"$parent/$1/cpu.shares"
    fi
    echo $BASHPID >"$parent/$1/cgroup.procs"
  done <<<"$(cat /proc/self/cgroup)"
}

remove_cgroups() {
  while read -r cgroup; do
    wait_until find "$cgroup" -depth -type d -delete
  done <"$state/cgroups"
}

# In new namespaces, show only this process's cgroups, and make the global settings read-only.
isolate() {
  local controller name
  mount -t sysfs -o ro none /sys
  mount -t tmpfs none /sys/fs/cgroup
  mount -t tmpfs none /run
  while IFS=: read -r _ controller _; do
    name=${controller#name=}
    if [ "$controller" ]; then
      mount --mkdir -t cgroup -o "${controller/name=/none,name=}" none "/sys/fs/cgroup/$name"
    else
      mount --mkdir -t cgroup2 none /sys/fs/cgroup/unified
    fi
  done </proc/self/cgroup
  for name in vm kernel fs; do
    mount --bind -o ro /proc/sys/$name /proc/sys/$name
  done
  ip link set lo up
  echo 1 >/proc/sys/net/ipv4/ip_forward
}

start_containerd() { # LOG_NAME ROOT
  cat >/run/containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
cni = {bin_dir = "$work/debian/usr/lib/cni", conf_dir = "/run/networks"}
END
  spawn "$1" containerd --config /run/containerd.toml --root "$2"
  wait_until ctr version
}

# Unpack the images once, and give each node hard links to their files.
load_images() {
  start_containerd import "$state/containerd"
  local containerd_pid=$!
  for archive in "$work"/images/*.tar; do
    ctr --namespace k8s.io images import "$archive" >/dev/null
  done
  kill $containerd_pid
  wait $containerd_pid
  for node in "${nodes[@]}"; do
    mkdir -p "node$node"/{lib,log}
    cp --archive --link containerd "node$node/lib"
    # Only the databases are changed in place.
    cp --remove-destination --parents containerd/*/*.db "node$node/lib"
  done
}

start_control_plane() {
  ip link add br0 address 02:00:00:77:00:01 type bridge
  ip address add 10.77.0.1/24 dev br0
  ip link set br0 up
  echo nameserver 10.77.0.1 >resolv.conf
  mount --bind resolv.conf /etc/resolv.conf

  openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out certificate.pem -subj /CN=api \
    -addext subjectAltName=IP:10.77.0.1 2>openssl.log
  local token
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >tokens
  cat >kubeconfig <<END
apiVersion: v1
kind: Config
current-context: test
clusters: [{name: test, cluster: {server: "https://10.77.0.1:6443", certificate-authority: certificate.pem}}]
users: [{name: test, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
END
  cat >Corefile <<END
. {
  errors
  kubernetes cluster.local in-addr.arpa {
    kubeconfig "$KUBECONFIG" test
    ttl 30
  }
  cache 30
}
END

  spawn etcd etcd --data-dir /run/etcd
  spawn api kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address 10.77.0.1 \
    --service-cluster-ip-range 10.79.0.0/24 --kubelet-preferred-address-types InternalIP \
    --tls-cert-file certificate.pem --tls-private-key-file key.pem --token-auth-file tokens \
    --service-account-key-file key.pem --service-account-signing-key-file key.pem --service-account-issuer test
  wait_until kubectl get --raw /readyz
  local options=(--kubeconfig kubeconfig --leader-elect=false --secure-port 0)
  spawn controllers kube-controller-manager "${options[@]}" --flex-volume-plugin-dir /run/flex
  spawn scheduler kube-scheduler "${options[@]}"
  spawn dns coredns
}

# Any node can mount these directories, like a cloud's disks. None is reused after its claim is deleted.
create_volumes() {
  for volume in volume{1..20}; do
    mkdir -p "volumes/$volume"
    mkdir -m 700 "volumes/$volume/lost+found"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: $volume}
spec:
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  local: {path: "$state/volumes/$volume"}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}
END
  done | kubectl create -f - >/dev/null
}

start_node() ( # NUMBER
  enter_cgroups "node$1" >/dev/null
  spawn "node$1" "${unshare[@]}" "$self" "$work" --as-node "$1"
  wait_until test ! /proc/$!/ns/net -ef /proc/1/ns/net
  ip link add "node$1" master br0 up type veth peer name eth0 address "02:00:00:77:00:1$1" netns $!
  ip route add "10.78.$1.0/24" via "10.77.0.1$1"
)

run_node() { # NUMBER
  isolate
  hostname "node$1"
  wait_until ip address add "10.77.0.1$1/24" dev eth0
  ip link set eth0 up
  ip route add 10.78.0.0/16 via 10.77.0.1
  mount --bind "node$1/lib" /var/lib
  mount --bind "node$1/log" /var/log
  mount --bind /dev/null /dev/kmsg
  # The kubelet requires these values. It sees plain files with them, and protectKernelDefaults keeps it from writing any.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp -p /run)
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
  done
  mount --make-rshared /

  mkdir /run/networks
  cat >/run/networks/pods.conf <<END
{"cniVersion": "0.4.0", "name": "pods", "type": "bridge", "isGateway": true,
 "ipam": {"type": "host-local", "subnet": "10.78.$1.0/24", "routes": [{"dst": "10.77.0.0/24"}, {"dst": "10.78.0.0/16"}]}}
END
  cat >/run/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.77.0.1]
clusterDomain: cluster.local
protectKernelDefaults: true
oomScoreAdj: $(cat /proc/self/oom_score_adj)
maxOpenFiles: $(ulimit -Hn)
makeIPTablesUtilChains: false
failSwapOn: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
volumePluginDir: /run/flex
END
  start_containerd "containerd$1" /var/lib/containerd
  kubelet --config /run/kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.77.0.1$1" &
  wait
}

# This is process 1 of the cluster, so all other processes end with it.
run_cluster() { # COMMAND...
  local caller_directory=$PWD
  trap 'exit 130' INT TERM HUP
  cd "$state"
  isolate
  load_images
  start_control_plane
  create_volumes
  for node in "${nodes[@]}"; do
    start_node "$node"
  done
  wait_until kubectl wait --for=condition=Ready "${nodes[@]/#/node/node}"
  echo "Kubernetes was ready after $SECONDS s. Its logs are in $state."
  env -C "$caller_directory" "$@"
}

main() { # COMMAND...
  if [ $EUID != 0 ] || [ ! -e /sys/fs/cgroup/memory/tasks ]; then
    echo "The test cluster needs root and cgroups v1." >&2
    exit 2
  fi
  rm -rf "$state"
  mkdir -m 700 "$state"
  trap remove_cgroups EXIT
  (
    enter_cgroups "kubernetes-$$" >"$state/cgroups"
    exec env -i PATH="$work/conda/bin:$work/debian/usr/bin:$work/debian/usr/sbin:$PATH" HOME="$state" \
      KUBECONFIG="$state/kubeconfig" TEST_KUBERNETES_DIR="$work" "${unshare[@]}" "$self" "$work" --as-cluster "$@"
  )
}

case $1 in
--as-cluster) run_cluster "${@:2}" ;;
--as-node) run_node "$2" ;;
*) main "$@" ;;
esac
