"""The real `time`, `socket` and `http.client` modules, whatever a test in this process has patched.

A test broker runs next to freezegun, HTTPretty, `mock.patch` and their like. Those replace attributes of the modules in
`sys.modules`, so the broker uses private copies that are not listed there. This works even if the patch came first.
Importing this module also gives the copies to the clients and ports that a test broker uses (base/machine/system.py).
patches.py has the rule, and its other parts.
"""

from __future__ import annotations

import sys
from contextlib import suppress
from functools import cache
from importlib.machinery import BuiltinImporter
from importlib.util import find_spec
from types import ModuleType
from typing import TYPE_CHECKING, Any

from pykbroker.base.machine import system

__all__ = ["getpid", "socket", "time"]


def _copy_builtin(name: str) -> Any:
    spec = BuiltinImporter.find_spec(name)
    assert spec is not None
    module = BuiltinImporter.create_module(spec)
    assert module is not None
    BuiltinImporter.exec_module(module)
    return module


def _copy_source(name: str) -> Any:
    spec: Any = find_spec(name)
    module = sys.modules[f"{__name__}.{name}"] = ModuleType(f"{__name__}.{name}")
    try:
        exec(spec.loader.get_code(name), vars(module))  # Its enums look the module up by name.
    finally:
        del sys.modules[module.__name__]
    return module


if TYPE_CHECKING:
    import socket
    import time
    from os import getpid
else:
    getpid = (sys.modules.get("posix") or sys.modules["nt"]).getpid  # Tests patch the name in `os`.
    socket = _copy_source("socket")
    time = _copy_builtin("time")


@cache
def http_client() -> Any:
    """Return the real `http.client`. Few processes need it, and its imports are slow."""
    module = _copy_source("http.client")
    module.socket = socket
    return module


def wall_clock_ns() -> int:
    """Return the real `time.time_ns()`. time-machine replaces the C function, which all copies of the module share."""
    if "time_machine" not in sys.modules:
        return time.time_ns()
    while True:
        if (real_ns := _escape_time_machine()) is not None:
            return real_ns
        # The test's thread may start to travel at any moment. This call then returns its time, or fails.
        with suppress(IndexError):
            now_ns = time.time_ns()
            return _escape_time_machine() or now_ns


def _escape_time_machine() -> int | None:
    """Return the real time if time-machine is active."""
    try:
        escape_hatch = sys.modules["time_machine"].escape_hatch
        if not escape_hatch.is_travelling():
            return None  # The call below would crash the process in older versions, such as 2.16.
        return int(escape_hatch.time.time_ns())
    except (ValueError, AttributeError):
        return None


system.socket = socket
system.time = time
system.http_client = http_client
system.wall_clock_ns = wall_clock_ns
