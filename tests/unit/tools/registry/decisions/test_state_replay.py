"""The topic restores the state after any sequence of commands, even when compacted, and an ID keeps its schema."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pykbroker.tools.registry.decisions.commands import (
    DeleteConfig,
    DeleteContext,
    DeleteMode,
    DeleteSubject,
    DeleteVersion,
    Register,
    SchemaRequest,
    SetMode,
    UpdateConfig,
)
from pykbroker.tools.registry.errors import RegistryError
from pykbroker.tools.registry.names import context_of
from pykbroker.tools.registry.records import Reference
from tests.support.registry.history import History, compacted, contents, record, replayed

subjects = st.sampled_from(["a", "b", ":.c:a", ":.c:b"])
scopes = st.sampled_from([None, "a", ":.c:", ":.c:a"])
texts = st.sampled_from([record(f"R{number}", x=kind) for number in range(3) for kind in ("int", "long")])
references = st.sampled_from([(), (), (Reference("R0", "a", 1),), (Reference("R1", "b", -1),)])


def build(kind: Any, *fields: Any) -> Any:
    return st.tuples(*fields).map(lambda values: kind(*values))


booleans = st.booleans()
modes = st.sampled_from(["IMPORT", "READWRITE", "READWRITE", None])
requests = build(
    lambda text, references, number: SchemaRequest(text, references=references, id=number),
    texts,
    references,
    st.sampled_from([-1, -1, -1, 5]),
)
commands = st.one_of(
    build(Register, subjects, requests, booleans, booleans),
    build(Register, subjects, requests),
    build(DeleteVersion, subjects, st.sampled_from([-1, 1, 2]), booleans),
    build(DeleteSubject, subjects, booleans),
    build(UpdateConfig, scopes, st.just({"compatibilityLevel": "NONE"})),
    build(DeleteConfig, scopes),
    build(SetMode, scopes, modes, booleans),
    build(DeleteMode, scopes, booleans),
    st.just(DeleteContext(".c")),
)


@pytest.mark.slower
@given(st.lists(commands, max_size=30))
def test_topic_restores_the_state(sequence: list[Any]) -> None:
    history = History()
    text_by_id: dict[tuple[str, int], str] = {}
    for command in sequence:
        try:
            result = history.execute(command)
        except RegistryError:
            continue
        if isinstance(command, Register):
            text = text_by_id.setdefault((context_of(result.subject), result.id), result.text)
            assert text == result.text or command.request.id == result.id
    assert contents(replayed(history.log)) == contents(history.subjects)
    for with_tombstones in True, False:
        assert contents(replayed(compacted(history.log, with_tombstones))) == contents(history.subjects)
