"""Starts and ends the session broker of the pytest plugin.

It starts with the first test that needs it, or before `conftest.py` is imported if `kafka_export` is set. Like a container,
it outlives pytest if clients are still connected, because librdkafka would print connection errors after the summary.
"""

from __future__ import annotations

import os
import warnings
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import pytest

from pykbroker.errors import StartError
from pykbroker.testing import plugin_records
from pykbroker.testing.mistakes import KafkaTestWarning

if TYPE_CHECKING:
    from pykbroker.testing.broker import Broker


class Export(NamedTuple):
    """The broker whose address is in the environment variables `names`, and the warnings of its startup."""

    broker: Broker
    names: Sequence[str]
    warnings: Sequence[Warning]


EXPORT: pytest.StashKey[Export] = pytest.StashKey()

_released: list[Broker] = []  # They still run, although their fixture has ended.


def start(config: pytest.Config, create: Callable[[], Broker]) -> Broker:
    """Start a session broker. An earlier one of this process stops, because it may have the same port."""
    while _released:
        _released.pop().stop()
    broker = create()
    config.add_cleanup(partial(stop_if_unused, broker))
    plugin_records.load(config, broker)
    return broker


def stop_if_unused(broker: Broker) -> None:
    if not (broker.is_running and broker.has_clients):
        broker.stop()
    elif broker not in _released:
        _released.append(broker)


def release(broker: Broker) -> None:
    """Remove the last test's faults when the fixture ends, or raise the exception that has stopped the broker."""
    if broker.harness.has_stopped:
        broker.stop()
        return
    with suppress(StartError):
        broker.end_faults()
    _released.append(broker)


def export(config: pytest.Config, names: Sequence[str], create: Callable[[], Broker]) -> None:
    """Start the session broker, and put its address into environment variables until pytest ends."""
    if invalid := next((each for each in names if not each.isidentifier()), None):
        raise pytest.UsageError(
            f"kafka_export: {invalid!r} is not the name of an environment variable; give names such as"
            " KAFKA_BOOTSTRAP_SERVERS, separated by spaces"
        )
    with warnings.catch_warnings(record=True) as caught:  # pytest has not yet applied the project's filters.
        warnings.simplefilter("always", KafkaTestWarning)
        try:
            broker = start(config, create)
        except StartError as error:
            raise pytest.UsageError(f"kafka_export: cannot start a broker: {error}") from None
    broker.harness.begin_fixture("the code that runs during collection")
    patch = pytest.MonkeyPatch()
    config.add_cleanup(patch.undo)
    for name in names:
        patch.setenv(name, broker.bootstrap_servers)
    ours = [each.message for each in caught if isinstance(each.message, KafkaTestWarning)]
    config.stash[EXPORT] = Export(broker, names, ours)


def report_export(config: pytest.Config) -> None:
    """Issue the warnings of an early startup, and one for each variable that no longer has the broker's address."""
    broker, names, found = config.stash[EXPORT]
    replaced = [
        KafkaTestWarning(
            f"kafka_export set {name} to {broker.harness.address}, but conftest.py or a plugin changed it to"
            f" {os.environ.get(name)}; remove that assignment"
        )
        for name in names
        if os.environ.get(name) != broker.harness.address
    ]
    for warning in (*found, *replaced):
        if config.getini("kafka_strict"):
            raise pytest.UsageError(f"kafka_strict: {warning}")
        try:
            config.issue_config_time_warning(warning, stacklevel=2)
        except KafkaTestWarning:  # A filter has made it an error.
            raise pytest.UsageError(str(warning)) from None
