"""Which rules of a data contract keep pykbroker from writing a record."""

from __future__ import annotations

import pytest

from pykbroker.tools.registry.values.client import RegistryClient, SchemaUnavailable, config_path
from pykbroker.tools.registry.values.serde import Serializer

ENCRYPT = {"name": "hide", "type": "ENCRYPT"}
CHECK = {"name": "positive", "type": "CEL", "kind": "CONDITION", "mode": "WRITE"}
HIDING = {"domainRules": [ENCRYPT]}
CHECKING = {"domainRules": [CHECK]}


class OldRegistry(RegistryClient):
    """A registry with one schema, which responds to a registration with only the ID. `config` may be an HTTP status."""

    def __init__(self, rule_set, config) -> None:
        super().__init__("http://registry.example")
        self._version = {"id": 1, "schema": '"int"', "ruleSet": rule_set}
        self._config = config

    def _request(self, path, body=None):
        if path != config_path("t-value"):
            return self._version if body is None else {"id": 1}
        if isinstance(self._config, int):
            raise SchemaUnavailable(f"status {self._config}", status=self._config)
        return self._config


@pytest.fixture(params=["latest", "register", "look_up"])
def write(request):
    def write(rule_set, config, skips_conditions=False):
        find = getattr(OldRegistry(rule_set, config), request.param)
        arguments = [] if request.param == "latest" else [{"schema": '"int"'}]
        return Serializer(lambda: find("t-value", *arguments), skips_conditions=skips_conditions).serialize(
            "1"
        )

    return write


@pytest.mark.parametrize(
    ("rule_set", "config", "reason"),
    [
        (HIDING, {}, r"'hide' \(ENCRYPT\)"),
        (HIDING, 403, "'hide'"),
        ({"encodingRules": [ENCRYPT | {"type": "ENCRYPT_PAYLOAD"}]}, {}, "ENCRYPT_PAYLOAD"),
        ({"domainRules": [ENCRYPT | {"mode": "WRITE", "onFailure": "NONE"}]}, {}, "'hide'"),
        (HIDING | {"enableAt": "CLIENT"}, {}, "'hide'"),
        (None, {"defaultRuleSet": HIDING}, "'hide'"),
        ({"domainRules": [ENCRYPT | {"disabled": True}]}, {"overrideRuleSet": HIDING}, "'hide'"),
        ({"domainRules": [CHECK, ENCRYPT]}, {}, "execute: 'hide'"),
        ({"domainRules": [ENCRYPT | {"mode": "SOMETIMES"}]}, {}, "not understood"),
        ({"domainRules": "all"}, {}, "not understood"),
        (None, 503, "status 503"),
    ],
)
def test_rule_that_may_change_a_record_cannot_be_skipped(write, rule_set, config, reason):
    with pytest.raises(ValueError, match=reason):
        write(rule_set, config, skips_conditions=True)


@pytest.mark.parametrize(
    ("rule_set", "config"),
    [
        (None, 403),
        (None, 404),
        ({"domainRules": [ENCRYPT | {"mode": "READ"}]}, {}),
        ({"domainRules": [ENCRYPT | {"disabled": True}]}, {"defaultRuleSet": HIDING}),
        ({"migrationRules": [{"name": "up", "type": "JSONATA", "mode": "UPGRADE"}]}, {}),
        (HIDING | {"enableAt": "GATEWAY"}, {}),
    ],
)
def test_rule_that_a_serializer_would_not_execute_is_no_obstacle(write, rule_set, config):
    assert write(rule_set, config) == b"\0\0\0\0\1\2"


def test_condition_is_skipped_only_on_request(write):
    with pytest.raises(ValueError, match=r"'positive' \(CEL\).*--skip-conditions"):
        write(CHECKING, {})
    assert write(CHECKING, {}, skips_conditions=True) == b"\0\0\0\0\1\2"
