"""The table of supported APIs agrees with the messages, the handlers and the documentation."""

from __future__ import annotations

import inspect
import pkgutil

import pytest

import pykbroker.api.handlers
from pykbroker.api import served_versions
from pykbroker.api.protocol_document import page
from pykbroker.api.served_versions import Api, own_apis
from tests.support.paths import ROOT

APIS = own_apis(has_quorum=True)


@pytest.mark.parametrize("api", APIS, ids=lambda api: api.name)
def test_every_api_has_a_message_and_a_handler(api: Api) -> None:
    request, response = api.messages()
    assert request.key == response.key == api.key
    assert inspect.iscoroutinefunction(api.handler()[0])
    for version in range(api.lowest, api.highest + 1):
        request.parser(version)
        response.builder(version)


def test_every_handler_file_has_a_row() -> None:
    files = {module.name for module in pkgutil.iter_modules(pykbroker.api.handlers.__path__)}
    assert files == {api.module for api in APIS}


def test_rows_are_sorted_and_unique() -> None:
    keys = [api.key for api in served_versions.APIS]
    assert keys == sorted(set(keys))


def test_every_api_declares_its_permissions() -> None:
    """Kafka needs no permission for six of the exceptions, and the delegation token handlers authorize their own requests.

    tests/unit/api/security/test_authorization.py checks the declared permissions against real requests.
    """
    tokens = {f"{verb}DelegationToken" for verb in ("Create", "Renew", "Expire", "Describe")}
    assert {api.name for api in APIS if not api.permissions} == {
        "ApiVersions",
        "DescribeCluster",
        "GetTelemetrySubscriptions",
        "PushTelemetry",
        "SaslHandshake",
        "SaslAuthenticate",
        *tokens,
    }


def test_decision_records_have_unique_numbers() -> None:
    numbers = [path.name[:4] for path in sorted((ROOT / "docs" / "decisions").glob("*.md"))]
    assert numbers == sorted(set(numbers))


def test_handler_docstring_begins_with_its_api_name() -> None:
    for api in APIS:
        text = (ROOT / "pykbroker" / "api" / "handlers" / f"{api.module}.py").read_text()
        assert text.startswith((f'"""{api.name} ', f'"""{api.name}: ')), api.name


def test_protocol_page_is_up_to_date() -> None:
    """Regenerate it with `python -m pykbroker.api.protocol_document > docs/generated/protocol.md`."""
    assert (ROOT / "docs" / "generated" / "protocol.md").read_text() == page()
