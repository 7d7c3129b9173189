"""What a topic accepts, so that a record which it would reject is found before a transaction or a confirmation."""

from __future__ import annotations

from pykbroker.base.text.words import parse_list
from pykbroker.core.cluster.topics import is_internal
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import describe_topic_configs
from pykbroker.tools.client.errors import CommandError, NotFound
from pykbroker.tools.client.record_chunks import estimated_size
from pykbroker.tools.client.topic_lookup import require_topics
from wire.records.batch import HEADER_SIZE, Codec
from wire.records.record import Record, build_batch

UNKNOWN_BYTES = 2**31


class TargetTopic:
    """A target. If the user may not read its settings, only the broker checks the records.

    Raises:
        NotFound: The topic does not exist, or is internal.
    """

    def __init__(self, cluster: Cluster, name: str) -> None:
        if is_internal(name):
            raise NotFound(f"topic {name} is internal, and takes no copies")
        (metadata,) = require_topics(cluster, [name])
        self.name = name
        self.partition_count = len(metadata.partitions)
        try:
            settings = describe_topic_configs(cluster, [name], ["cleanup.policy", "max.message.bytes"]).get(
                name, {}
            )
        except CommandError as error:
            if not error.is_unauthorized:
                raise
            settings = {}
        self.needs_keys = "compact" in parse_list(settings.get("cleanup.policy", ""))
        self.max_batch_bytes = int(settings.get("max.message.bytes", UNKNOWN_BYTES))

    def check(self, record: Record, codec: Codec) -> None:
        """Raise ValueError with the reason why the topic would reject a record."""
        if record.key is None and self.needs_keys:
            raise ValueError(f"it has no key, and topic {self.name} is compacted")
        may_be_too_large = HEADER_SIZE + estimated_size(record) > self.max_batch_bytes
        if may_be_too_large and (size := len(build_batch([record], codec=codec))) > self.max_batch_bytes:
            raise ValueError(
                f"it needs {size:,} bytes, and topic {self.name} has max.message.bytes={self.max_batch_bytes}"
            )
