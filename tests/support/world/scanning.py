"""A simulated cluster whose background scan starts on request, and which repairs nothing."""

from __future__ import annotations

import trio

from pykbroker.server.upkeep.repair.log_scan import MIN_CHARGE_BYTES
from tests.support.world.admin import BROKER, alter_config
from tests.support.world.damaged_topic import SETTINGS
from tests.support.world.decorators import on_cluster

RATE = "pykbroker.log.scan.bytes.per.second"
NO_REPAIR = SETTINGS | {"pykbroker.log.repair.enable": "false"}
with_stopped_scan = on_cluster(NO_REPAIR | {RATE: "0"}, within_s=300)


async def start_scan(cluster, node, rate=4 * MIN_CHARGE_BYTES):
    assert await alter_config(cluster, node, BROKER, str(node), RATE, str(rate)) == 0
    await trio.sleep(5)
