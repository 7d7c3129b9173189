"""Detection of root working on the files of another user."""

from __future__ import annotations

import os
import sys
from contextlib import suppress

if sys.platform != "win32":
    import pwd


def unprivileged_owner(path: str) -> str | None:
    """Return the name or ID of a file's owner, if this process runs as root and the owner is another user."""
    if sys.platform != "win32":
        with suppress(OSError):
            if os.geteuid() == 0 and (owner := os.stat(path).st_uid) != 0:
                with suppress(KeyError):
                    return pwd.getpwuid(owner).pw_name
                return str(owner)
    return None
