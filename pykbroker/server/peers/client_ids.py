"""The client IDs of pykbroker's own requests. Any client can send such an ID, so it must never grant a permission.

A broker's ID contains a marker that no application uses by accident.
"""

from __future__ import annotations

import re

OBSERVER_CLIENT_ID = "pykbroker-console"
"""The client ID of the web console and the schema registry. A test broker neither records its requests nor applies
faults or races to them, so observing a broker does not change a test.
"""
MARKED_ID = re.compile(r"broker-\d+-pykbroker\.internal-(.+)")


def broker_client_id(broker_id: int, purpose: str) -> str:
    return f"broker-{broker_id}-pykbroker.internal-{purpose}"


def is_broker_client(client_id: str | None) -> bool:
    """Return whether a request comes from a broker, and so is exempt from a test's faults, races and reports."""
    return MARKED_ID.fullmatch(client_id or "") is not None


def purpose_of(client_id: str | None) -> str | None:
    """Return the purpose of a broker's connection, or None for another client."""
    found = MARKED_ID.fullmatch(client_id or "")
    return None if found is None else found[1]
