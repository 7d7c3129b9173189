"""A pytest plugin that finds a case for each error code and response field, and adds it to measured.json.

It runs the selected checks once, and records which errors and which values other than a field's default they read. For
each entry without a case, it then runs those checks again while it replaces that error with another one, or that value
with the default. The first case that fails is the entry's.
"""

from __future__ import annotations

import inspect
import json
from collections import defaultdict
from collections.abc import Iterator
from copy import copy
from typing import Any

import pytest
from _pytest.runner import runtestprotocol

from tests.programs.conformance.inventory import coverage
from tests.programs.conformance.inventory.coverage import case_id, read_measured
from tests.programs.conformance.inventory.entries import error_entry, is_error_code, struct_of
from wire.errors import ErrorCode
from wire.schema import WireStruct

OTHER_ERROR = int(ErrorCode.INVALID_FETCH_SIZE)  # No API returns it.
MAX_CASES = 8  # For each entry.
POLLING_TIMEOUT_S = 5.0  # A case that waits for the replaced value fails after this time.
READ_EVERYTHING = ("test_responses.py", "test_empty_requests.py")  # They check the schema, and no values.


class Responses:
    """Sees every response before the case does.

    Attributes:
        read: The entries whose values the case has read.
        errors: The entries of all errors that the broker has returned.
        target: The entry to falsify, if any.
        is_falsified: Whether a response had that entry.
    """

    def __init__(self) -> None:
        self.errors: set[str] = set()
        self.begin(None)

    def begin(self, target: str | None) -> None:
        self.read: set[str] = set()
        self.target, self.is_falsified = target, False
        self._entries: dict[tuple[int, str], tuple[Any, str]] = {}  # The struct keeps its ID in use.

    def install(self, patch: pytest.MonkeyPatch) -> None:
        # After conftest.py has set up assertions.
        from pykbroker_conformance.frame import api_name, connection

        parse = connection.parse_response

        def parse_response(request: Any, version: int, data: bytes) -> tuple[int, Any]:
            correlation_id, response = parse(request, version, data)
            self._visit(response, version, api_name(request), api_name(request))
            return correlation_id, response

        def read_attribute(struct: Any, name: str) -> Any:
            if found := self._entries.get((id(struct), name)):
                self.read.add(found[1])
            return object.__getattribute__(struct, name)

        patch.setattr(connection, "parse_response", parse_response)
        patch.setattr(WireStruct, "__getattribute__", read_attribute)

    def _visit(self, struct: Any, version: int, api: str, path: str) -> None:
        for field in struct._group.fields:
            value = getattr(struct, field.name)
            if version not in field.versions or value == field.default:
                continue
            if struct_of(field) is not None:
                for each in value if isinstance(value, list | tuple) else filter(None, [value]):
                    self._visit(each, version, api, f"{path}.{field.name}")
                continue
            if value == [] and field.default is not None:
                continue
            is_error = is_error_code(field)
            entry = error_entry(api, value) if is_error else f"field {path}.{field.name}"
            self.errors |= {entry} if is_error else set()
            self._entries[id(struct), field.name] = struct, entry
            if entry == self.target:
                setattr(struct, field.name, OTHER_ERROR if is_error else copy(field.default))
                self.is_falsified = True


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool:
    from pykbroker_conformance.frame import polling

    if session.config.getoption("numprocesses", None):
        raise pytest.UsageError("the measurement runs in one process: omit -n")
    responses, readers = Responses(), defaultdict(list)
    with pytest.MonkeyPatch.context() as patch:
        responses.install(patch)
        for item in session.items:
            responses.begin(None)
            if _passes(item, log=True) and item.path.name not in READ_EVERYTHING:
                for entry in responses.read:
                    readers[entry].append(item)
        if session.config.getoption("--reference") or session.config.getoption("--bootstrap"):
            _save(dict.fromkeys(responses.errors))
        patch.setattr(polling.eventually, "__defaults__", (POLLING_TIMEOUT_S, 0.02))
        known = read_measured()
        for entry in sorted(entry for entry in readers if not known.get(entry)):
            for item in _candidates(entry, readers[entry]):
                responses.begin(entry)
                if not _passes(item) and responses.is_falsified:
                    _save({entry: case_id(item.nodeid)})
                    break
    return True


def _passes(item: pytest.Item, log: bool = False) -> bool:
    # With the session as the next item, its fixtures and thus the broker stay.
    return all(report.passed for report in runtestprotocol(item, log, item.session))


def _candidates(entry: str, items: list[Any]) -> Iterator[pytest.Item]:
    """Yield one check of each case that has read the entry. Those that test its API and spell out its name come first."""
    from pykbroker_conformance.frame import api_name

    api, *_, name = entry.replace(".", " ").split()[1:]

    def rank(item: Any) -> tuple[bool, ...]:
        check = item.callspec.params["check"]
        is_expensive = check.case.slow or not {"own_broker", "outages"}.isdisjoint(item.fixturenames)
        is_other_api = check.api is None or api_name(check.api) != api
        return is_other_api, f".{name}" not in inspect.getsource(item.obj), is_expensive

    seen: set[str] = set()
    for item in sorted(items, key=rank):
        if len(seen) < MAX_CASES and case_id(item.nodeid) not in seen:
            seen.add(case_id(item.nodeid))
            yield item


def _save(found: dict[str, str | None]) -> None:
    """Add entries to the file. None does not replace a case."""
    known = read_measured()
    known |= {entry: case or known.get(entry) for entry, case in found.items()}
    coverage.MEASURED.write_text(json.dumps(known, indent=0, sort_keys=True) + "\n")
