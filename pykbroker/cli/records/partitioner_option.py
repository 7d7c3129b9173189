"""The option --partitioner of the commands that infer it from the topic's keys."""

from __future__ import annotations

from pykbroker.cli.common.options import option
from pykbroker.tools.client.partitioner import PARTITIONERS

PARTITIONER = option(
    "",
    "How a key chooses its partition: as in Java's client, or with crc32 as in librdkafka. [what the topic's keys fit]",
    choices=PARTITIONERS,
)
