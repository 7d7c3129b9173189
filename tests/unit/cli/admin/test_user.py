"""`pykbroker user` manages SCRAM credentials."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.tools.client.cluster import Cluster
from tests.support.cli.fixtures import Run
from wire.errors import ErrorCode
from wire.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult,
)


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


def test_mechanisms_are_changed_one_by_one_on_kraft(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    send = Cluster.send_to_controller

    def send_like_kraft(self, request, *arguments, **options):
        if len(request.upsertions) + len(request.deletions) > 1:
            row = AlterUserScramCredentialsResult(user="alice", error_code=ErrorCode.DUPLICATE_RESOURCE)
            return AlterUserScramCredentialsResponse(results=[row])
        return send(self, request, *arguments, **options)

    monkeypatch.setattr(Cluster, "send_to_controller", send_like_kraft)
    (tmp_path / "password").write_text("secret\n")
    assert run("user", "add", "alice", "--password-file", str(tmp_path / "password")).code == 0
    assert run("users").out == "alice  SCRAM-SHA-256 (4096), SCRAM-SHA-512 (4096)\n"
    assert run("user", "remove", "alice").code == 0
    assert run("users").out == ""
