"""Kafka brokers for tests; see docs/testing/testing.md and docs/generated/testing-api.md.

The classes are imported on first use, because pytest loads this package in every project that has pykbroker installed.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from pykbroker.base.installation.collector import paused_collector
from pykbroker.base.installation.name_clashes import require_own_packages
from pykbroker.testing.patches import require_real_threads, suspend_patches

if TYPE_CHECKING:
    from pykbroker.races.catalog import RaceHit
    from pykbroker.testing.broker import Broker
    from pykbroker.testing.case import KafkaMixin
    from pykbroker.testing.clock import TestClock
    from pykbroker.testing.cluster import Cluster
    from pykbroker.testing.containers import KafkaContainer, RedpandaContainer
    from pykbroker.testing.control_port.control import ControlPort
    from pykbroker.testing.data.contents import Group, Member, StoredRecord, Topic
    from pykbroker.testing.data.decoded import DecodedRecord
    from pykbroker.testing.fault_injection.faults import ActiveFault, Fault, Faults
    from pykbroker.testing.fault_injection.request_faults import RequestSelector
    from pykbroker.testing.hosting.supervisor import BrokerDownError
    from pykbroker.testing.mistakes import KafkaTestWarning
    from pykbroker.testing.requests import Request, Requests

__all__ = [
    "ActiveFault",
    "Broker",
    "BrokerDownError",
    "Cluster",
    "ControlPort",
    "DecodedRecord",
    "Fault",
    "Faults",
    "Group",
    "KafkaContainer",
    "KafkaMixin",
    "KafkaTestWarning",
    "Member",
    "RaceHit",
    "RedpandaContainer",
    "Request",
    "RequestSelector",
    "Requests",
    "StoredRecord",
    "TestClock",
    "Topic",
]

# The module of each name, in the order of the API reference.
_MODULES = {
    "Broker": "broker",
    "Cluster": "cluster",
    "KafkaMixin": "case",
    "StoredRecord": "data.contents",
    "DecodedRecord": "data.decoded",
    "Topic": "data.contents",
    "Group": "data.contents",
    "Member": "data.contents",
    "RaceHit": ".races.catalog",
    "TestClock": "clock",
    "Requests": "requests",
    "Request": "requests",
    "Faults": "fault_injection.faults",
    "RequestSelector": "fault_injection.request_faults",
    "ActiveFault": "fault_injection.faults",
    "Fault": "fault_injection.faults",
    "BrokerDownError": "hosting.supervisor",
    "KafkaTestWarning": "mistakes",
    "ControlPort": "control_port.control",
    "KafkaContainer": "containers",
    "RedpandaContainer": "containers",
}


def __getattr__(name: str) -> Any:
    __tracebackhide__ = True
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    try:
        with paused_collector(), suspend_patches():
            require_own_packages()
            return getattr(import_module(f".{_MODULES[name]}", __name__), name)
    except Exception:
        require_real_threads()  # Trio cannot be imported after a full patch.
        raise
