#!/bin/sh
# Print the interpreter from which `make` creates the virtual environment. Distributions build Python with profile-guided
# optimization (PGO), which runs the tests in four fifths of the time; pyenv does not by default. So /usr/bin/python3 is chosen if
# `python3` lacks PGO, both have the same version, and /usr/bin/python3 has ensurepip and the C headers.
pgo='import sys, sysconfig; sys.exit("--enable-optimizations" not in (sysconfig.get_config_var("CONFIG_ARGS") or ""))'
version_if_usable='import ensurepip, os, sys, sysconfig; os.stat(sysconfig.get_path("include") + "/Python.h"); print(sys.version_info[:2])'
if ! python3 -c "$pgo" 2>/dev/null; then
  system_version=$(/usr/bin/python3 -c "$version_if_usable" 2>/dev/null)
  if [ -n "$system_version" ] && [ "$system_version" = "$(python3 -c 'import sys; print(sys.version_info[:2])')" ]; then
    echo /usr/bin/python3
    exit
  fi
fi
echo python3
