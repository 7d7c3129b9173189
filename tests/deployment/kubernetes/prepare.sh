#!/usr/bin/env bash
# Download the programs of cluster.sh into WORK, and build the images that its nodes have. A second run reuses both.
# Usage: prepare.sh WORK PREVIOUS_COMMIT, in the root of the checkout. This needs root, Debian 12, micromamba, debootstrap and buildah.
set -euo pipefail
work=$(realpath -m "$1")
previous_commit=$2
storage=$(realpath -m build/deployment)

in_storage() {
  # buildah leaves its storage mounted.
  unshare --mount buildah --root "$storage/images" --runroot "$storage/run" "$@"
}

has_image() {
  in_storage inspect --type image "$1" &>/dev/null
}

download_programs() {
  micromamba create --yes --quiet --prefix "$work/conda" --override-channels --channel conda-forge \
    kubernetes-server=1.34 kubernetes-client=1.34 etcd coredns
  # Only unpack these, because installing them would start a service.
  mkdir -p "$work/debian"
  env -C "$work/debian" apt-get download -qq containerd runc containernetworking-plugins catatonit
  for package in "$work"/debian/*.deb; do
    dpkg -x "$package" "$work/debian"
  done
  touch "$work/downloaded"
}

export_pause_image() {
  local container
  container=$(in_storage from scratch)
  in_storage copy --quiet "$container" "$work/debian/usr/bin/catatonit" /pause
  in_storage config --entrypoint '["/pause", "-P"]' "$container"
  in_storage commit --quiet --rm "$container" "docker-archive:$work/images/pause.tar:localhost/pause:1"
}

export_broker_image() { # REVISION NAME
  local commit
  commit=$(git rev-parse "$1")
  if ! has_image "pykbroker:$commit"; then
    rm -rf "$work/source"
    git clone --quiet --no-checkout . "$work/source"
    git -C "$work/source" checkout --quiet "$commit"
    in_storage build --isolation chroot --pull-never --layers --tag "pykbroker:$commit" \
      --file "$work/source/docs/container/Dockerfile" "$work/source"
  fi
  in_storage push --quiet "pykbroker:$commit" "docker-archive:$work/images/$1.tar:$2"
}

rm -rf "$work/images"
mkdir -p "$work/images"
[ -e "$work/downloaded" ] || download_programs
has_image python:3.13 || unshare --mount tests/deployment/base_images.sh "$storage"
export_pause_image
export_broker_image HEAD "$(sed -n 's/^ *image: //p' docs/deploy/kubernetes.yaml)"
export_broker_image "$previous_commit" localhost/pykbroker:previous
git show "$previous_commit:docs/deploy/kubernetes.yaml" |
  sed 's|image: .*|image: localhost/pykbroker:previous|' >"$work/previous.yaml"
