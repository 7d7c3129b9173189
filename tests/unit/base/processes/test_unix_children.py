"""Child processes are forked only where the system supports it."""

from __future__ import annotations

import pytest

unix_children = pytest.importorskip("pykbroker.base.processes.unix_children", exc_type=ImportError)


def test_python_without_pidfds_does_not_fork(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("os.pidfd_open", raising=False)
    assert unix_children.get_fork() is None
