"""Describe the Python build, because profile-guided optimization (PGO) saves a fifth of the CPU time."""

from __future__ import annotations

import os
import platform
import re
import sys
import sysconfig


def describe() -> str:
    arguments = sysconfig.get_config_var("CONFIG_ARGS") or ""
    flags = re.findall(r"-O\w+", sysconfig.get_config_var("OPT") or "")
    details = [os.path.realpath(sys.executable), platform.python_compiler(), *flags[-1:]]
    # Distributions enable PGO through a make target, which is not recorded.
    details.append("with PGO" if "--enable-optimizations" in arguments else "PGO unknown")
    return f"Python {platform.python_version()} ({', '.join(details)})"
