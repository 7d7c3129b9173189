"""The group leader's choice of the registry leader."""

from __future__ import annotations

import json

import pytest

from pykbroker.tools.registry.election import Identity
from pykbroker.tools.registry.group_election import choose_leader, parse_member_metadata

ONE, OTHER = Identity("a", 1), Identity("b", 1)


def metadata(identity: Identity, is_leader: bool = False) -> bytes:
    return json.dumps(identity.document(is_leader)).encode()


@pytest.mark.parametrize(
    "invalid", [b"", b"\xff", b"7", b"[]", b'{"host": "c"}', b'{"host": "c", "port": "x"}']
)
def test_invalid_member_metadata_does_not_prevent_an_election(invalid: bytes) -> None:
    members = {
        "x": parse_member_metadata(invalid),
        "one": parse_member_metadata(metadata(ONE)),
        "other": parse_member_metadata(metadata(OTHER, is_leader=True)),
    }
    chosen = choose_leader(members)
    assert (chosen["master"], chosen["error"]) == ("other", 0)
