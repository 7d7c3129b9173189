"""Reading of text files and pipes that users name, in UTF-8, UTF-16 or UTF-32."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from io import BufferedReader

from pykbroker.base.text.lines import InputLines
from pykbroker.base.text.paths import parse_path
from pykbroker.errors import ExitCode, StartError
from wire.text_encoding import decode_text

MAX_FILE_BYTES = 64 << 20
"""Larger than any settings, password or plan file. A disk device or an endless pipe gets an error."""


def read_text(path: str, named_by: str, errors: str = "strict") -> str:
    """Read a whole file and normalize its line endings, or raise StartError.

    Args:
        path: The file, or `-` for standard input.
        named_by: The option or setting to name in errors.
        errors: As in `bytes.decode`. Another value than "strict" leaves invalid bytes to the parser of the file's format.
    """
    with open_input(path, named_by) as file:
        data = file.read(MAX_FILE_BYTES + 1)
        if len(data) > MAX_FILE_BYTES:
            raise ValueError(f"it is larger than {MAX_FILE_BYTES >> 20} MiB")
        # The DOS end-of-file marker.
        text = decode_text(data, errors).removesuffix("\x1a")
        return text.replace("\r\n", "\n").replace("\r", "\n")


def read_first_line(path: str, named_by: str) -> str:
    """Read a password or token from the first line, without waiting for a pipe to close. Raises StartError."""
    with open_input(path, named_by) as file:
        lines = InputLines(file.read1, MAX_FILE_BYTES)
        found: list[bytes] = []
        while not found and not lines.is_at_end:
            found = lines.read_lines()
        if not found or not found[0]:
            raise ValueError("its first line is empty")
        line = decode_text(found[0])
        if line != line.strip():  # On Windows, `echo secret > FILE` writes a trailing space.
            hint = "remove it, or type such a password at the prompt"
            raise ValueError(f"its first line begins or ends with a space; {hint}")
        return line


@contextmanager
def open_input(path: str, named_by: str) -> Iterator[BufferedReader]:
    """Open a file or standard input. An OSError or ValueError, including one from the block, becomes a StartError."""
    try:
        if path == "-":
            yield sys.stdin.buffer  # type: ignore[misc]  # It is a BufferedReader.
            return
        with open(parse_path(path), "rb") as file:
            yield file
    except OSError as error:
        raise StartError(f"{named_by} {path}: {error.strerror or error}", ExitCode.NOINPUT) from None
    except ValueError as error:
        raise StartError(f"{named_by} {path}: {error}", ExitCode.CONFIG) from None
