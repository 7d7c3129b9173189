"""Only the modules in MACHINE use calls that some operating system lacks.

`mypy --platform win32` finds the calls that Windows lacks. A Linux-only call needs `sys.platform == "linux"` or getattr.
"""

from __future__ import annotations

import ast

from tests.support.paths import ROOT

ONLY_ON_LINUX = {
    "os": "pipe2 posix_fallocate posix_fadvise memfd_create eventfd pidfd_open sched_getaffinity sched_setaffinity O_DIRECT "
    "O_TMPFILE splice copy_file_range getrandom accept4 preadv2 pwritev2",
    "select": "epoll EPOLLIN POLLRDHUP",
    "socket": "SO_BINDTODEVICE TCP_USER_TIMEOUT TCP_CORK AF_VSOCK AF_NETLINK SOCK_CLOEXEC MSG_MORE",
    "signal": "signalfd sigtimedwait sigwaitinfo",
    "time": "CLOCK_BOOTTIME",
}
GUARDED = {  # files in which such a line is reached on Linux alone
    "pykbroker/base/processes/unix_children.py": "forking() says so",
    "pykbroker/base/machine/poller.py": "new_poller creates an EpollPoller only on Linux",
    "pykbroker/base/machine/cpus.py": "usable_cpus checks the platform",
    "pykbroker/base/machine/dropped_writes.py": "pread_direct checks the platform",
    "pykbroker/base/machine/linux_calls.py": "memfd_create checks the platform",
    "pykbroker/base/machine/page_cache.py": "_start_reading checks the platform",
    "pykbroker/base/machine/uncached_reads.py": "read_uncached checks the platform",
}


OF_ONE_SYSTEM = frozenset(
    {"fcntl", "grp", "msvcrt", "posix", "pty", "pwd", "resource", "termios", "tty", "winreg"}
)
OTHERWISE_ON_WINDOWS = {("os", "kill"), ("os", "rename"), ("os", "ftruncate")}
"""Signal 0 is Ctrl-C there, a name that is taken is refused, and a longer file is written full of zeros."""
ASK_FOR_THE_SYSTEM = {("sys", "platform"), ("os", "name"), ("sys", "getwindowsversion"), ("os", "uname")}
MACHINE = tuple(
    f"pykbroker/{each}"
    for each in (
        "base/machine/",
        "base/processes/",
        "base/installation/compiling.py",
        "base/windows/",
        "base/program_log.py",
    )
)


def test_only_the_system_packages_check_the_platform() -> None:
    found = set()
    for file in (file for package in ("pykbroker", "wire", "zk") for file in (ROOT / package).rglob("*.py")):
        path = file.relative_to(ROOT).as_posix()
        for node in ast.walk(ast.parse(file.read_text())):
            match node:
                case ast.Attribute(value=ast.Name(id=module), attr=name):
                    is_found = (module, name) in ASK_FOR_THE_SYSTEM | OTHERWISE_ON_WINDOWS
                case ast.Import(names=names):
                    is_found = any(each.name in OF_ONE_SYSTEM or each.name == "platform" for each in names)
                case ast.ImportFrom(module=module):
                    is_found = module in OF_ONE_SYSTEM
                case _:
                    continue
            if is_found and not path.startswith(MACHINE):
                found.add(path)
    assert not found


def test_linux_only_calls_are_guarded() -> None:
    known = {(module, name) for module, names in ONLY_ON_LINUX.items() for name in names.split()}
    found = []
    for file in (file for package in ("pykbroker", "wire", "zk") for file in (ROOT / package).rglob("*.py")):
        path = file.relative_to(ROOT).as_posix()
        for node in ast.walk(ast.parse(file.read_text())):
            match node:
                case ast.Attribute(value=ast.Name(id=module), attr=name) if (module, name) in known:
                    if path not in GUARDED:
                        found.append(f"{path}:{node.lineno}: {module}.{name}")
    assert not found
