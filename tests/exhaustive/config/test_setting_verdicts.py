"""An emulated release accepts and rejects the same settings as the recorded one."""

import json
from contextlib import closing
from pathlib import Path

import pytest

from pykbroker.testing import Broker
from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.reference.setting_probes import Verdicts, verdicts

FILES = sorted((Path(__file__).parent / "verdicts").glob("*.json"))

# Kafka 3.5 accepts this without having tiered storage, and a topic would then not be retained as its owner expects.
REJECTED_ON_PURPOSE = {("topic", "remote.storage.enable", "TRUE")}


def accepted(found: Verdicts) -> set[tuple[str, str, str]]:
    return {
        (scope, name, value)
        for scope, settings in found.items()
        for name, by_error in settings.items()
        for value in by_error.get("NONE", ())
    }


@pytest.mark.slower(keep=["2.8", "4.4"])
@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_settings_at_their_bounds_get_the_verdicts_of_the_release(file: Path) -> None:
    recorded: Verdicts = json.loads(file.read_text())
    planned = {
        scope: {
            name: [value for values in by_error.values() for value in values]
            for name, by_error in settings.items()
        }
        for scope, settings in recorded.items()
    }
    with Broker(emulate=file.stem) as broker, closing(Kafka(BrokerInfo(broker.bootstrap_servers))) as kafka:
        found = verdicts(kafka, planned)
    assert accepted(found) ^ (accepted(recorded) - REJECTED_ON_PURPOSE) == set()
