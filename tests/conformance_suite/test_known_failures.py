"""The known failures file: its encodings, the prefixes of its reasons, and lines that match no check."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pykbroker.testing import Broker
from pykbroker_conformance.frame.known_failures import mark, read


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_encodings(tmp_path: Path, encoding: str) -> None:
    file = tmp_path / "known.txt"
    file.write_bytes("cases/a.py::test_a  # issue 8\r\n".encode(encoding))
    assert read(file) == {"cases/a.py::test_a": "issue 8"}


@pytest.mark.parametrize(
    ("reason", "strict", "run"),
    [("wrong code", True, True), ("flaky: order", False, True), ("not run: hangs", True, False)],
)
def test_prefix_of_the_reason_decides_how_a_check_runs(reason: str, strict: bool, run: bool) -> None:
    marks = []
    item: Any = SimpleNamespace(nodeid="cases/a.py::test_a[v1]", add_marker=marks.append)
    mark(
        [item],
        {"cases/a.py::test_a": reason},
    )
    assert [(each.kwargs["strict"], each.kwargs["run"]) for each in marks] == [(strict, run)]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("options", [["--workers=1"], ["--workers=2", "--quick"]], ids=" ".join)
def test_line_that_matches_no_check_is_reported(tmp_path: Path, options: list[str]) -> None:
    file = "cases/behaviour/groups/test_offset_commit.py"
    case = f"{file}::test_any_offset"
    unmatched = {file, f"{file}::test_renamed", f"{case}[v9-renamed]", "cases/test_renamed.py::test_a"}
    unmatched |= set() if "--quick" in options else {f"{case}[v99-0]"}
    valid = {case, f"{case}[v5-0]", f"{case}[v6-0]", "cases/hostile/test_frames.py::test_outside_the_run"}
    (tmp_path / "known.txt").write_text("".join(f"{name}  # flaky: why\n" for name in unmatched | valid))
    with Broker() as broker:
        command = [
            sys.executable,
            "-m",
            "pykbroker",
            "conformance",
            broker.bootstrap_servers,
            case,
            "-k",
            "not v5",
        ]
        done = subprocess.run(
            [*command, "--known-failures=known.txt", *options], capture_output=True, text=True, cwd=tmp_path
        )
    assert set(re.findall(r"the known failure (\S+) matches no check", done.stderr)) == unmatched
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize(("reason", "runs"), [("not run: hangs", False), ("wrong", True)])
def test_reason_can_skip_the_check(reason: str, runs: bool) -> None:
    item = Mock(nodeid="a.py::test_x[v1]")
    mark([item], {"a.py::test_x": reason})
    assert item.add_marker.call_args.args[0].kwargs["run"] is runs
