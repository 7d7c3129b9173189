"""`~` is expanded in `--option=~/path`, where shells do not expand it."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.testing import Broker
from tests.support.cli.fixtures import Run


def test_tilde_is_expanded_to_the_home_directory(
    run: Run, broker: Broker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    (tmp_path / "home").mkdir()
    broker.produce("orders", "a book")
    assert run("export", "orders", "--to=~/orders.jsonl").code == 0
    assert run("export", "orders", "--to=~/backup/", "--format=segments").code == 0
    assert sorted(each.name for each in (tmp_path / "home").iterdir()) == ["backup", "orders.jsonl"]
    assert not (tmp_path / "~").exists()
    done = run("export", "orders", "--to=$NOBODY_HAS_SET_IT/orders.jsonl")
    assert (done.code, "write the full path" in done.err) == (2, True)
