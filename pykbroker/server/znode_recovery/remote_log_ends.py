"""Fetching the log end offsets of a registered broker that is unaware of a metadata loss.

If a machine with both the metadata and a broker is restored from a backup, that broker sees nothing wrong. It keeps
its leaderships, but lacks everything that was written after the backup. The other brokers detect the loss when they
start (restore_from_logs.py). Before they follow that broker, they ask for its log end offsets, and wait long enough
for its log recovery.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.broker_znodes import parse_broker
from pykbroker.core.cluster.image import BrokerImage
from pykbroker.server.peers.log_requests import log_ends
from pykbroker.server.peers.peer import Peer
from zk.errors import NoNode
from zk.store import Store

logger = get_logger(__name__)

MAX_WAIT_S = 60.0
RETRY_S = 0.5
REQUEST_TIMEOUT_S = 10.0
MAX_PARTITIONS_PER_REQUEST = 1000

Connect = Callable[[BrokerImage], Peer]


async def fetch_log_ends(
    store: Store, connect: Connect, broker_id: int, partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, int] | None:
    """Return a broker's log end offsets. Partitions that it does not have, or does not report in time, are omitted.

    Return None if the broker's registration disappears, as one from a backup does when its session expires.
    """
    end_offsets: dict[TopicPartition, int] = {}
    remaining = iter(partitions)
    peer: Peer | None = None
    with trio.move_on_after(MAX_WAIT_S) as scope:
        while batch := [*islice(remaining, MAX_PARTITIONS_PER_REQUEST)]:
            while True:
                try:
                    data, stat = await store.get(znodes.broker_path(broker_id))
                    peer = peer or connect(parse_broker(broker_id, data, stat.czxid))
                    ends = await log_ends(peer, batch, REQUEST_TIMEOUT_S)
                    break
                except NoNode:
                    return None
                except znodes.MalformedZnode:
                    return end_offsets
                except OSError as error:
                    logger.debug(
                        "Failed to get the log end offsets of broker %d; retrying: %s", broker_id, error
                    )
                    await trio.sleep(RETRY_S)
            end_offsets |= {partition: end for partition, (_, end) in ends.items()}
    if scope.cancelled_caught:
        logger.warning("Broker %d did not report its log end offsets within %g s", broker_id, MAX_WAIT_S)
    if peer is not None:
        await peer.aclose()
    return end_offsets
