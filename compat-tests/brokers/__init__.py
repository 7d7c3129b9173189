"""Other Kafka-compatible brokers that `--peer` can start. Each is downloaded in a pinned version on first use."""

from __future__ import annotations

from pykbroker_conformance.brokers.kfake_process import Kfake
from pykbroker_conformance.brokers.librdkafka_mock import LibrdkafkaMock
from pykbroker_conformance.brokers.noida import Noida
from pykbroker_conformance.brokers.tansu import Tansu
from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.harness.process import BrokerProcess

PEERS: dict[str, type[BrokerProcess]] = {
    "tansu": Tansu,
    "kfake": Kfake,
    "librdkafka-mock": LibrdkafkaMock,
    "noida-db": Noida,
}

__all__ = ["PEERS", "Kfake", "LibrdkafkaMock", "Noida", "Tansu", "Unavailable"]
