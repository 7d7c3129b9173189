# Install what .ci/run and .ci/full need, on a Debian-based system with Python 3.11, a C compiler, Java 17 and Maven.

# A test that is skipped for a reason that tests/skips.py does not list fails its run.
export PYKBROKER_CHECK_SKIPS=1

# Maven exits before the JVM's optimizing compiler would pay off.
export MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS:-}"

as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi
}

# Install these Debian packages, unless they or their commands exist. COMMAND=PACKAGE names a command with another name.
install() {
  local missing=()
  for each; do command -v "${each%=*}" >/dev/null || dpkg --status "$each" &>/dev/null || missing+=("${each#*=}"); done
  [ ${#missing[@]} != 0 ] || return 0
  as_root apt-get update && as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "${missing[@]}"
}

# Before Debian 13, promtool is part of the package prometheus, whose installation would start a server.
PATH="$PATH:$PWD/build/promtool/usr/bin"
unpack_promtool() (
  mkdir -p build/promtool && cd build/promtool
  download() { apt-get download promtool || apt-get download prometheus; }
  download || { as_root apt-get update && download; }
  dpkg --extract ./*.deb .
)

install_project() {
  make .venv/bin/python
  .venv/bin/python -c 'import sys; sys.exit(sys.version_info >= (3, 12) and "CI tests the oldest Python. Set PYTHON=python3.11.")'
  make .venv/.test
  make compiled # fails if the installation fell back to plain Python
}

install_programs() {
  install faketime chromium jq kcat tshark krb5kdc=krb5-kdc kadmin.local=krb5-admin-server kinit=krb5-user krb5-config=libkrb5-dev \
    libsasl2-modules-gssapi-mit ip=iproute2 c++=g++
  command -v promtool >/dev/null || unpack_promtool
  sh .ci/install_gssapi.sh .venv/bin/python
}
