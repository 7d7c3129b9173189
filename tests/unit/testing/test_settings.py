"""A test broker applies the settings that `serve` applies, or warns why it cannot."""

import re
from pathlib import Path

import pytest

from pykbroker.config.loading import load
from pykbroker.config.tables import BROKER
from pykbroker.errors import ConfigError
from pykbroker.testing import Broker, KafkaTestWarning
from pykbroker.testing.settings import REASONS
from tests.support.paths import ROOT

PROVIDER = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
JAAS = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_a="b";'
SASL = {"listeners": "SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms": "PLAIN"}


@pytest.mark.parametrize(
    "settings",
    [
        {"node.id": "7"},
        {"NODE_ID": "7", "broker.id": "-1"},
        {"config.providers": "env", "config.providers.env.class": PROVIDER, "broker.rack": "${env:RACK}"},
        {"ssl.truststore.location": "~/ca.pem"},
        SASL | {"listener.name.sasl.plaintext.plain.sasl.jaas.config": JAAS},
    ],
    ids=["node.id", "generated ID", "provider", "path", "listener prefix"],
)
def test_settings_are_resolved_as_by_serve(settings, monkeypatch):
    monkeypatch.setenv("RACK", "north")
    served = load(
        None, {"RACK": "north"}, [f"{name}={value}" for name, value in settings.items()]
    ).config.given
    with Broker(settings) as broker:
        assert {name: broker._server.config.given.get(name) for name in served} == served
        assert broker.id == int(served.get("broker.id", 0))


@pytest.mark.slower
def test_each_setting_that_only_serve_reads_has_a_reason():
    of_serve = re.compile(
        r"cli/|testing/|config/(tables/|paths|kraft_quorum|image_var|environ)"
        r"|assembly/(controller|ensemble|quorum_plan|store_process|voters_file)|tools/registry/registry_process"
    )
    package = Path(ROOT, "pykbroker")
    literals = {True: set(), False: set()}
    for file in package.rglob("*.py"):
        is_of_serve = bool(of_serve.match(file.relative_to(package).as_posix()))
        literals[is_of_serve].update(re.findall(r'"([a-z0-9.]+)"', file.read_text(encoding="utf-8")))
    unread = {
        name
        for name in literals[True] - literals[False]
        if name in BROKER and BROKER[name].handling == "used"
    }
    assert "metadata.log.dir" in unread
    assert unread <= REASONS.keys()


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("log.dirs", "/var/lib/kafka", "has no effect: .* data_dir="),
        ("controller.quorum.voters", "0@127.0.0.1:1,1@127.0.0.1:2", "has no effect: .* kafka_cluster"),
        ("cluster.id", "abc", "use pykbroker.cluster.id"),
    ],
)
def test_setting_that_cannot_apply_causes_a_warning(name, value, message):
    with pytest.warns(KafkaTestWarning, match=message):
        Broker({name: value}).stop()


def test_security_setting_of_an_unknown_listener_stops_startup():
    with pytest.raises(ConfigError, match="no such listener"):
        Broker({"listener.name.external.ssl.client.auth": "required"})
