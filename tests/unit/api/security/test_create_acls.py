"""Validation of the ACLs in a CreateAcls request."""

from __future__ import annotations

import pytest

from pykbroker.api.handlers.create_acls import invalid_acl_reason
from pykbroker.core.security.acls import ALLOW, LITERAL
from pykbroker.core.security.operations import AclOperation, ResourceType
from wire.messages.create_acls import AclCreation


@pytest.mark.parametrize(
    ("host", "is_valid"),
    [
        ("*", True),
        ("10.1.2.3", True),
        ("10.0.0.0/8", True),
        ("2001:db8::/32", True),
        ("", False),
        ("10.0.0.0/33", False),
        ("10.0.0.0/255.0.0.0", False),
        ("somewhere/8", False),
    ],
)
def test_host_must_be_a_wildcard_an_address_or_a_cidr_range(host: str, is_valid: bool) -> None:
    row = AclCreation(
        resource_type=ResourceType.TOPIC,
        resource_name="t",
        resource_pattern_type=LITERAL,
        principal="User:alice",
        host=host,
        operation=AclOperation.READ,
        permission_type=ALLOW,
    )
    assert (invalid_acl_reason(row) is None) is is_valid
