"""Parsing of paths, including the expansions that a shell performs but a settings file does not."""

from __future__ import annotations

import os
import re
from urllib.parse import unquote, urlsplit

from pykbroker.base.text.words import QUOTES, strip_quotes

HAS_DRIVES = bool(os.path.splitdrive("C:")[0])  # True on Windows.


def parse_path(text: str) -> str:
    """Remove quotes and expand `~`, environment variables and file:// URLs, unless the literal path exists.

    Raises:
        ValueError: Using the path would create a directory with an unintended name.
    """
    if os.path.lexists(text):
        return text
    path = strip_quotes(text)
    if path.lower().startswith("file:"):
        parts = urlsplit(path)
        if parts.netloc not in ("", "localhost"):
            raise ValueError("the URL of a local file has the form file:///PATH")
        path = url_to_path(parts.path)
    path = os.path.expandvars(os.path.expanduser(path))
    if HAS_DRIVES:
        check_windows_path(path)
    elif drive := re.match(r"([A-Za-z]):[\\/]?", path):
        rest = path[drive.end() :].replace("\\", "/")
        raise ValueError(f"this is a Windows path; in WSL it is /mnt/{drive[1].lower()}/{rest}")
    if path[:1] in QUOTES or path[-1:] in QUOTES:
        raise ValueError("it begins or ends with a quote; remove the quote")
    if unknown := re.search(r"\$\{?\w+\}?|%\w+%", path) or re.match("~[^/]*", path):
        raise ValueError(f"{unknown[0]} could not be expanded; write the full path")
    return path


def url_to_path(text: str) -> str:
    """Decode the path of a file URL, dropping the slash before the drive in `file:///C:/data`."""
    path = unquote(text)
    return path[1:] if os.path.splitdrive(path[1:])[0] else path


def check_windows_path(path: str) -> None:
    """Raise ValueError for a path that Windows would interpret differently than the user intended."""
    if '"' in path:
        raise ValueError(
            'it contains a quote, because a trailing \\" escapes the quote; leave out the backslash'
        )
    if re.match(r"[A-Za-z]:(?![\\/])|\\[^\\/]*$|.*[\0-\x1f]", path, re.DOTALL):
        raise ValueError(
            "write the full path with its drive, as in C:/data; in a settings file, write each backslash twice"
        )


def is_within(path: str, folder: str) -> bool:
    """Return whether `path` is `folder` or lies inside it. Both must be absolute."""
    path, folder = os.path.normcase(path), os.path.normcase(folder)
    return path == folder or path.startswith(os.path.join(folder, ""))
