"""The isolation check, compared with its rule for all small clusters."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

import pytest
import trio

from pykbroker.core.cluster.image import BrokerImage, ClusterImage
from pykbroker.server.controller import isolation_check
from pykbroker.server.controller.isolation_check import CHECK_INTERVAL_S, IsolationCheck
from tests.support.seeds import seeded_random


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("size", range(1, 7))
async def test_controller_resigns_after_two_checks_that_reach_a_minority(
    autojump_clock: object, size: int
) -> None:
    """After that, it does not resign again within the minimum interval."""
    rng, image = (
        seeded_random(size),
        ClusterImage(brokers={each: BrokerImage(each, 1, ()) for each in range(size)}),
    )
    # The number of other brokers that respond in each check.
    reached = [rng.randrange(size) for _ in range(200)]
    resignations, closed = [], []

    def connect(broker: BrokerImage) -> Mock:
        async def request(*_: object) -> None:
            if broker.id > reached[round(trio.current_time() / CHECK_INTERVAL_S)]:
                raise OSError("unreachable")

        assert broker.id != 0
        aclose = AsyncMock(side_effect=lambda: closed.append(broker.id))
        return Mock(host="b", port=broker.id, request=request, aclose=aclose)

    check = IsolationCheck(0, lambda: image, connect)
    with trio.move_on_after((len(reached) - 0.5) * CHECK_INTERVAL_S):
        while True:
            await check.wait_until_isolated()
            resignations.append(round(trio.current_time() / CHECK_INTERVAL_S))
            assert sorted(closed) == [*range(1, size)]
            closed.clear()
    expected, first = [], 1
    for number in range(2, len(reached)):
        if number > first and all(size - 1 - each > size / 2 for each in reached[number - 1 : number + 1]):
            expected.append(number)
            first = number + isolation_check.MIN_RESIGNATION_INTERVAL_S / CHECK_INTERVAL_S
    assert resignations == expected
    assert bool(expected) == (size > 2)
