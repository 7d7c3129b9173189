#!/bin/sh
# Print the path of the newest supported Python. If it is not on the PATH, install it from conda-forge into build/.
set -eu
VERSION=3.15
if ! command -v "python$VERSION"; then
  prefix="$PWD/build/python$VERSION"
  if [ ! -x "$prefix/bin/python" ]; then
    command -v micromamba >/dev/null || { echo "Install Python $VERSION or micromamba." >&2; exit 1; }
    micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "python=$VERSION" >&2
  fi
  echo "$prefix/bin/python"
fi
