"""Tests of reading user-supplied text files in any encoding, and of the errors for unreadable ones."""

from __future__ import annotations

import os
import threading
from pathlib import Path

import pytest

from pykbroker.base.text.files import read_first_line, read_text
from pykbroker.errors import StartError

ENCODINGS = ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"]


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ENCODINGS)
def test_text_is_read_in_any_encoding_and_line_ending(tmp_path: Path, encoding: str, end: str) -> None:
    file = tmp_path / "a"
    file.write_bytes(f"user alice{end}Größe = 7{end}".encode(encoding))
    assert read_text(str(file), "--config") == "user alice\nGröße = 7\n"


def test_dos_eof_marker_is_removed(tmp_path: Path) -> None:
    file = tmp_path / "a"
    file.write_bytes(b"a=1\r\n\x1a")
    assert read_text(str(file), "--config") == "a=1\n"


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("a\nGröße".encode("latin-1"), "line 2 is not valid UTF-8; save the file as UTF-8"),
        (bytes(range(256)), "line 1 is not valid UTF-16"),
        ("one line\n".encode("utf-16") + b"another\r\n", "line 2 is not valid UTF-16"),
        (
            b"one line\r\n" + "another one\r\n".encode("utf-16-le"),
            "line 2 is binary, or only a part of the file is UTF-16",
        ),
    ],
)
def test_unreadable_text_is_rejected(tmp_path: Path, data: bytes, message: str) -> None:
    file = tmp_path / "a"
    file.write_bytes(data)
    with pytest.raises(StartError, match=f"--config {file}: {message}"):
        read_text(str(file), "--config")


def test_missing_file_is_reported(tmp_path: Path) -> None:
    with pytest.raises(StartError, match=r"--config .*a: No such file or directory"):
        read_text(str(tmp_path / "a"), "--config")


def test_pipe_is_read(tmp_path: Path) -> None:
    reading, writing = os.pipe()
    writer = threading.Thread(target=lambda: (os.write(writing, b"a=1\n"), os.close(writing)))
    writer.start()
    assert read_text(f"/dev/fd/{reading}", "--config") == "a=1\n"
    writer.join()
    os.close(reading)


def test_password_is_read_from_the_first_line(tmp_path: Path) -> None:
    file = tmp_path / "a"
    file.write_bytes(b"\xef\xbb\xbfsecret 42\r\nanother line")
    assert read_first_line(str(file), "--password-file") == "secret 42"
    file.write_bytes(b"secret \r\n")
    with pytest.raises(StartError, match="begins or ends with a space"):
        read_first_line(str(file), "--password-file")
    file.write_bytes(b"\r\nsecret")
    with pytest.raises(StartError, match="its first line is empty"):
        read_first_line(str(file), "--password-file")


def test_password_is_read_from_a_pipe_that_stays_open() -> None:
    reading, writing = os.pipe()
    os.write(writing, b"secret\n")
    assert read_first_line(f"/dev/fd/{reading}", "--password-file") == "secret"
    os.close(writing)
    os.close(reading)
