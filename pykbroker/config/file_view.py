"""Access to the files that settings refer to, such as JAAS files and password files."""

from __future__ import annotations

import os

from pykbroker.base.text.files import read_text
from pykbroker.base.text.paths import parse_path


class FileView:
    """The files of this machine. `pykbroker run --compose` substitutes the files that a container would see."""

    def exists(self, path: str) -> bool:
        return os.path.exists(path)

    def is_file(self, path: str) -> bool:
        return os.path.isfile(path)

    def real_path(self, path: str) -> str:
        """Return the absolute path without symbolic links and `..` components."""
        return os.path.realpath(path)

    def read_bytes(self, path: str) -> bytes:
        """Return the content of a file, or raise OSError or ValueError."""
        with open(parse_path(path), "rb") as file:
            return file.read()

    def read_text(self, path: str, named_by: str, errors: str = "strict") -> str:
        """Return the text of a file, or raise StartError. See `pykbroker.base.text.files.read_text`."""
        return read_text(path, named_by, errors)


HOST_FILES = FileView()
