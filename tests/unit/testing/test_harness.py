"""The hooks of the pytest plugin ignore a broker that a test has left unusable, but no bug."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pykbroker.testing import Broker


@pytest.mark.parametrize("end", [Broker.kill, Broker.stop])
def test_unusable_broker_is_skipped_until_the_next_reset(end: Callable[[Broker], object]) -> None:
    with Broker() as broker:
        harness = broker.harness
        harness.begin_fixture("a fixture whose setup has not ended")
        end(broker)

        assert harness.try_snapshot() is None
        assert harness.try_begin_fixture("another fixture", uses_broker=True) is None
        assert not harness.try_end_setups()

        harness.try_reset()
        assert harness.try_snapshot() is not None
        assert harness.try_end_setups()


def test_unexpected_error_is_not_hidden(monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(*_: object) -> None:
        raise KeyError("a bug")

    monkeypatch.setattr("pykbroker.testing.client_isolation.harness.take_snapshot", fail)
    with Broker() as broker, pytest.raises(KeyError, match="a bug"):
        broker.harness.try_snapshot()
