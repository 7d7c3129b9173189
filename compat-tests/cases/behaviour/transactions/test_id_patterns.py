"""The syntax of the pattern in ListTransactions."""

from __future__ import annotations

import re

from pykbroker_conformance.frame import (
    Kafka,
    case,
)
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, transactional
from wire.messages.list_transactions import ListTransactionsRequest

PATTERNS = (
    r"(a|b)*",
    r"(a*)*b",
    r"[a-b]{2}",
    r"[^a]+",
    r"\w+\b.*",
    r"a\B.",
    r"a\b.b",
    r"a?b?$",
    r"(?i:AB)",
    r"\d|a.b",
    r"(?s:a.b)",
    r"(?m:a$\n^b)",
    r".*.*b",
    r"^a",
)


@case(
    ListTransactionsRequest,
    versions="2+",
    feature="transactions",
    why="KIP-1152; RE2/J",
    also=TRANSACTION_APIS,
)
def test_pattern_syntax(kafka: Kafka) -> None:
    """transactional_id_pattern supports alternatives, repetitions, classes, flags and assertions."""
    prefix = kafka.transactional_id()
    keys = [f"{prefix}-{suffix}" for suffix in ("a", "ab", "AB", "a.b", "a\nb", "7")]
    for key in keys:
        transactional(kafka, key)
    for suffix in PATTERNS:
        pattern = f"^{prefix}-({suffix})"
        request = ListTransactionsRequest(transactional_id_pattern=pattern)
        found = {
            row.transactional_id
            for node in kafka.nodes
            for row in kafka.request(request, to=node).transaction_states
        }
        assert found == {key for key in keys if re.fullmatch(pattern, key)}, pattern
