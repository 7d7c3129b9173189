#!/bin/sh
# Print the path of a version of Python, such as 3.15. If it is not on the PATH, install it from conda-forge into build/.
set -eu
VERSION=$1
# A shim of pyenv can be on the PATH although it does not run.
if ! "python$VERSION" -c 'import sys; print(sys.executable)' 2>/dev/null; then
  prefix="$PWD/build/python$VERSION"
  if [ ! -x "$prefix/bin/python" ]; then
    command -v micromamba >/dev/null || { echo "Install Python $VERSION or micromamba." >&2; exit 1; }
    micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "python=$VERSION" >&2
  fi
  echo "$prefix/bin/python"
fi
