"""The known failures file can have any common encoding."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker_conformance.frame.known_failures import read


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_encodings(tmp_path: Path, encoding: str) -> None:
    file = tmp_path / "known.txt"
    file.write_bytes("cases/a.py::test_a  # issue 8\r\n".encode(encoding))
    assert read(file) == {"cases/a.py::test_a": "issue 8"}
