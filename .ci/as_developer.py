"""Run `make test` on a fresh clone of HEAD, in the surroundings of a developer's machine.

The clone's path has a space and an accent, the output goes to a terminal, and proxy and Kafka variables are set. If root
runs this, the tests also get another user and a hosts file with `::1 localhost`. The script reports what it cannot
imitate. Its arguments are passed to `make test`.
"""

from __future__ import annotations

import atexit
import os
import pty
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

USER_ID = 4242
OPEN_FILES = 1024
KEPT_VARIABLES = ("PATH", "PYKBROKER_CHECK_SKIPS")


def usable_prefix(prefix: list[str], python: Path, purpose: str) -> list[str]:
    """Return the prefix of a command if Python starts with it, and otherwise an empty one."""
    trial = subprocess.run(["env", *prefix, python, "-c", ""], capture_output=True, text=True)
    if trial.returncode:
        # CI shows only the last lines of a step that has passed.
        atexit.register(print, f"Could not imitate {purpose}: {trial.stderr.strip()}")
        return []
    return prefix


def with_ipv6_localhost(home: Path, python: Path) -> list[str]:
    hosts = home / "hosts"
    hosts.write_text("::1 localhost\n" + Path("/etc/hosts").read_text())
    prefix = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(hosts)]
    return usable_prefix(prefix, python, "a hosts file with `::1 localhost`")


def without_root(home: Path, python: Path) -> list[str]:
    if os.geteuid() != 0:
        return []
    home.chmod(0o755)
    # setpriv keeps root's capabilities until it executes a program, so `env` makes the trial a true one.
    prefix = ["setpriv", f"--reuid={USER_ID}", f"--regid={USER_ID}", "--clear-groups", "env"]
    prefix = usable_prefix(prefix, python, "a user other than root")
    if prefix:
        subprocess.run(["chown", "--recursive", f"{USER_ID}:{USER_ID}", home], check=True)
    return prefix


def with_variables(home: Path, closed_port: int) -> list[str]:
    variables = {
        "HOME": str(home),
        "USER": "developer",
        "TERM": "xterm-256color",
        "LANG": "C.UTF-8",
        "TZ": "Asia/Kolkata",
        "http_proxy": f"http://127.0.0.1:{closed_port}",
        "https_proxy": f"http://127.0.0.1:{closed_port}",
        "KAFKA_BOOTSTRAP_SERVERS": f"localhost:{closed_port}",
    }
    variables |= {name: os.environ[name] for name in KEPT_VARIABLES if name in os.environ}
    return ["env", "-i", *(f"{name}={value}" for name, value in variables.items())]


def main() -> int:
    if subprocess.run(["git", "diff", "--quiet", "HEAD"]).returncode:
        sys.exit("The clone would lack your uncommitted changes. Commit them first.")
    with tempfile.TemporaryDirectory() as directory, socket.socket() as closed:  # noqa: TID251
        closed.bind(("127.0.0.1", 0))  # It never listens, so connections to it are refused.
        home = Path(directory)
        checkout = home / "my projects" / "café"
        subprocess.run(["git", "clone", "--quiet", "--no-hardlinks", ".", checkout], check=True)
        os.chdir(checkout)
        # The installation needs the caller's access to a package index. Arguments can select any tier.
        subprocess.run(["make", ".venv/.test" if sys.argv[1:] else ".venv/.fast-tests"], check=True)
        python = checkout / ".venv/bin/python"
        command = [
            *with_ipv6_localhost(home, python),
            *without_root(home, python),
            *with_variables(home, closed.getsockname()[1]),
            "prlimit",
            f"--nofile={OPEN_FILES}:",
            "make",
            "test",
            *sys.argv[1:],
        ]
        return os.waitstatus_to_exitcode(pty.spawn(command))


if __name__ == "__main__":
    sys.exit(main())
