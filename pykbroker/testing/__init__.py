"""Kafka brokers for tests; see docs/testing.md.

The classes are imported on first use, because pytest loads this package in every project that has pykbroker installed.
"""

from __future__ import annotations

import gc
from importlib import import_module
from typing import TYPE_CHECKING, Any

from pykbroker.name_clashes import require_own_packages

if TYPE_CHECKING:
    from pykbroker.testing.broker import Broker as Broker
    from pykbroker.testing.case import KafkaMixin as KafkaMixin
    from pykbroker.testing.cluster import Cluster as Cluster
    from pykbroker.testing.containers import KafkaContainer as KafkaContainer
    from pykbroker.testing.containers import RedpandaContainer as RedpandaContainer
    from pykbroker.testing.contents import StoredRecord as StoredRecord
    from pykbroker.testing.faults import Fault as Fault
    from pykbroker.testing.requests import Request as Request

_MODULES = {
    "Broker": "broker",
    "Cluster": "cluster",
    "Fault": "faults",
    "KafkaContainer": "containers",
    "KafkaMixin": "case",
    "RedpandaContainer": "containers",
    "Request": "requests",
    "StoredRecord": "contents",
}


def __getattr__(name: str) -> Any:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    require_own_packages()
    was_enabled = gc.isenabled()
    gc.disable()  # Imports create no garbage, and each collection would scan everything that the tests have loaded.
    try:
        return getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)
    finally:
        if was_enabled:
            gc.enable()
