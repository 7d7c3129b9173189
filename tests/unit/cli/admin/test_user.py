"""`pykbroker user` manages SCRAM credentials."""

from __future__ import annotations

from pathlib import Path

from tests.support.cli.fixtures import Run


def test_user_is_added_listed_and_removed(run: Run, tmp_path: Path) -> None:
    assert run("user", "list").err == "There are no users yet. `pykbroker user add NAME` creates one.\n"
    (tmp_path / "password").write_text("secret\n")
    add = ["user", "add", "alice", "--password-file", str(tmp_path / "password")]
    assert (
        run(*add, "--mechanism", "SCRAM-SHA-256", "--iterations", "5000").out
        == "Saved the credentials of user alice.\n"
    )
    assert run("users").out == "alice  SCRAM-SHA-256 (5000)\n"
    assert run("user", "list", "--output", "json").json == [
        {"name": "alice", "mechanisms": {"SCRAM-SHA-256": 5000}}
    ]
    assert run("user", "remove", "alice").out == "Removed the SCRAM-SHA-256 credentials of user alice.\n"
    assert run("user", "list").out == ""
    assert "standard input is not a terminal" in run("user", "add", "bob").err
