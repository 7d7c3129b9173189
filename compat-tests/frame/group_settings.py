"""Groups whose settings make a case fast on a broker with Kafka's defaults."""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame.admin import GROUP_CONFIG, override
from pykbroker_conformance.frame.kafka import Kafka

DELAYS = "assignment.interval.ms", "initial.rebalance.delay.ms"


def undelayed_group(kafka: Kafka, group_type: str, **settings: Any) -> str:
    """Return a new group that computes its assignments as early as the broker allows.

    `group_type` is "consumer", "share" or "streams". `settings` omit that prefix and use `_` for `.`.
    """
    group = kafka.group()
    overrides = {f"{group_type}.{name.replace('_', '.')}": value for name, value in settings.items()}
    for delay in DELAYS:
        if kafka.broker_info.setting(f"group.{group_type}.{delay}") not in (None, "0"):
            overrides[f"{group_type}.{delay}"] = (
                kafka.broker_info.setting(f"group.{group_type}.min.{delay}") or 0
            )
    if overrides:
        override(kafka, GROUP_CONFIG, group, overrides)
    return group
