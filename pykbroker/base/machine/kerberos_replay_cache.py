"""A check at startup that MIT Kerberos can write its replay cache. Otherwise it would reject every client.

The library opens the file only after it has verified a ticket, and has no call that tests it. So this finds and opens the
file in the same way.
"""

from __future__ import annotations

import os
import re
import sys
from contextlib import suppress
from pathlib import Path

CONFIGURED_NAME = re.compile(r"^\s*default_rcache_name\s*=\s*(\S+)", re.MULTILINE)
ADVICE = "set the environment variable KRB5RCACHEDIR to a writable directory"


def replay_cache_problem() -> str | None:
    """Return why the replay cache cannot be used, or None if it can or that is unknown. This blocks."""
    if sys.platform != "linux":  # Other systems have other libraries.
        return None
    path = replay_cache_path(os.geteuid())
    if path is None:
        return None
    try:
        descriptor = os.open(path, os.O_CREAT | os.O_RDWR | os.O_NOFOLLOW, 0o600)
    except OSError as error:
        return f"cannot write {path}: {error.strerror}; {ADVICE}"
    try:
        return (
            None
            if os.fstat(descriptor).st_uid == os.geteuid()
            else f"{path} belongs to another user; {ADVICE}"
        )
    finally:
        os.close(descriptor)


def replay_cache_path(user_id: int) -> str | None:
    """Return the path of the default kind of cache, or None if the environment or krb5.conf selects another."""
    variables = os.environ
    name = variables.get("KRB5RCACHENAME") or variables.get("KRB5RCACHETYPE") or configured_name() or "dfl"
    if name.partition(":")[0] != "dfl":
        return None
    directory = variables.get("KRB5RCACHEDIR") or variables.get("TMPDIR") or "/var/tmp"
    return os.path.join(directory, f"krb5_{user_id}.rcache2")


def configured_name() -> str | None:
    for path in os.environ.get("KRB5_CONFIG", "/etc/krb5.conf").split(":"):
        with suppress(OSError, ValueError):
            if found := CONFIGURED_NAME.search(Path(path).read_text(encoding="latin-1")):
                return found[1]
    return None
