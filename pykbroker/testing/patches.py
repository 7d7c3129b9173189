"""Keeps what a test has patched away from the broker.

The rule: the broker and the test API use the real clocks, sleep, sockets, files and modules, whatever a test has patched
and whenever it did so. Only `TestClock` moves the broker's time. It has four parts:

1. Our code gets `time` and `socket` from unpatched.py, through the broker's `World` and through base/machine/system.py.
2. Trio and the standard library do not. So `suspend_patches` restores what they need while a broker starts.
3. pyfakefs replaces the file functions in every module, and unloads the modules that were imported while it was active.
   So if it is in use, the broker's modules are imported in advance, and it is told to skip them.
4. A full patch by gevent or eventlet leaves no real threads. `require_real_threads` reports that.

pytest imports this module in every project that has pykbroker installed, so it imports nothing heavy.
"""

from __future__ import annotations

import _io
import builtins
import select
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from importlib import import_module
from pkgutil import walk_packages
from typing import Any

OWN_PACKAGES = ("pykbroker", "wire", "zk")
PRELOADED = (
    "wire.messages",
    "wire.records",
    "wire.stored",
    "zk",
    "pykbroker.api",
    "pykbroker.assembly",
    "pykbroker.base.machine",
    "pykbroker.base.text",
    "pykbroker.base.tls",
    "pykbroker.base.web",
    "pykbroker.config",
    "pykbroker.core",
    "pykbroker.credentials",
    "pykbroker.log",
    "pykbroker.metrics",
    "pykbroker.races",
    "pykbroker.server",
    "pykbroker.testing",
    "pykbroker.tools.client",
    "pykbroker.tools.registry",
)
ONLY_FOR_COMMANDS = (
    "pykbroker.testing.docker.compose.",
    "pykbroker.testing.docker.engine.",
    "pykbroker.testing.docker.forwarding.",
    "pykbroker.testing.run.",
)
"""The parts of `PRELOADED` that never run in the process of a test."""
GREEN_LIBRARIES = ("gevent", "eventlet")


class GreenThreadsError(RuntimeError):
    """gevent or eventlet has replaced what the broker's thread needs."""


def defining_package(function: object) -> str:
    return str(getattr(function, "__module__", "")).partition(".")[0]


def require_real_threads() -> None:
    """Raise GreenThreadsError if gevent or eventlet has replaced threads or `select`."""
    __tracebackhide__ = True
    for patched in (threading.get_ident, select.select):
        if (library := defining_package(patched)) in GREEN_LIBRARIES:
            function = "patch_all" if library == "gevent" else "monkey_patch"
            raise GreenThreadsError(
                f"a test broker needs real threads and the real select module, but {library} has monkey-patched them;"
                f" call {function}(select=False, thread=False), or start the broker in another process with"
                " `pykbroker run -- COMMAND`"
            ) from None


def sleep(seconds: float) -> None:
    """Sleep in the test's thread. Under gevent or eventlet, let the application's greenlets run meanwhile."""
    from pykbroker.testing.unpatched import time  # noqa: PLC0415

    patched_sleep = sys.modules["time"].sleep
    if defining_package(patched_sleep) in GREEN_LIBRARIES:
        patched_sleep(seconds)
    else:
        time.sleep(seconds)


@contextmanager
def suspend_patches() -> Iterator[None]:
    """Restore the real files, sockets and TLS contexts for all threads, until the block ends."""
    with ExitStack() as stack:
        if (fake_files := sys.modules.get("pyfakefs.fake_filesystem_unittest")) is not None:
            patcher = fake_files.Patcher.PATCHER
            if patcher is not None and patcher._patching:
                patcher.pause()
                stack.callback(patcher.resume)
            _hide_from_pyfakefs(fake_files.Patcher)
        for owner, name, original in _find_patches():
            stack.callback(setattr, owner, name, getattr(owner, name))
            setattr(owner, name, original)
        yield


def _find_patches() -> Iterator[tuple[object, str, object]]:
    """Yield each patched attribute that Trio or a startup needs, with its original or an equivalent."""
    from pykbroker.testing.unpatched import socket  # noqa: PLC0415

    if builtins.open is not _io.open:
        yield builtins, "open", _io.open
    shared = import_module("socket")
    packages = {defining_package(shared.socket), defining_package(shared.socketpair)}
    has_patched_sockets = not packages.issubset({"socket", "pykbroker"})
    if has_patched_sockets:
        yield shared, "socket", socket.socket
        yield shared, "socketpair", socket.socketpair
    if (ssl := sys.modules.get("ssl")) is not None and defining_package(ssl.SSLContext) != "ssl":
        for subclass in ssl._SSLContext.__subclasses__():
            if subclass.__module__ == "ssl":
                yield ssl, "SSLContext", subclass


@cache
def _hide_from_pyfakefs(patcher_class: Any) -> None:
    with suppress(GreenThreadsError):  # No broker can start then.
        require_real_threads()
        import_module("crc32c")  # It reads its version from a file.
        for name in PRELOADED:
            for module_info in walk_packages(import_module(name).__path__, f"{name}.", lambda _: None):
                is_program = module_info.name.endswith("__main__")
                if not is_program and not module_info.name.startswith(ONLY_FOR_COMMANDS):
                    with suppress(ImportError):  # It needs an extra that is not installed.
                        import_module(module_info.name)
    own = {module for name, module in [*sys.modules.items()] if name.partition(".")[0] in OWN_PACKAGES}
    patcher_class.SKIPMODULES.update(own)
    for module in own:
        vars(module).setdefault("open", _io.open)
    # These remain from the fake file systems of earlier tests.
    for found in patcher_class.FS_MODULES.values():
        found -= {each for each in found if each[0] in own}
    for found in patcher_class.FS_FUNCTIONS.values():
        found -= own
