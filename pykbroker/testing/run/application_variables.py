"""Recognize the KAFKA_* variables that configure the command's Kafka clients, and not the broker.

`run` and its command share one environment. Clients and brokers have some setting names in common, and a value that only a
client accepts, such as KAFKA_COMPRESSION_TYPE=none, must not prevent the start. No security setting is among these names.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pykbroker.base.program_log import get_logger
from pykbroker.config.loading import validate_setting
from pykbroker.config.normalization import normalize_value
from pykbroker.errors import ConfigError

logger = get_logger(__name__)

SHARED_SETTINGS = (
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "connections.max.idle.ms",
    "fetch.max.bytes",
    "message.max.bytes",
    "metric.reporters",
    "metrics.num.samples",
    "metrics.recording.level",
    "metrics.sample.window.ms",
    "request.timeout.ms",
    "socket.connection.setup.timeout.max.ms",
    "socket.connection.setup.timeout.ms",
    "socket.receive.buffer.bytes",
    "socket.send.buffer.bytes",
)
"""The broker settings that the Java client or librdkafka also has."""


def application_variables(environ: Mapping[str, str]) -> Iterator[str]:
    """Yield the variables of `SHARED_SETTINGS` whose values a broker rejects, and log a warning for each."""
    for name in SHARED_SETTINGS:
        variable = f"KAFKA_{name.upper().replace('.', '_')}"
        if variable in environ:
            try:
                validate_setting(name, normalize_value(name, environ[variable], variable), None)
            except ConfigError as error:
                logger.warning("Leaving %s to the command, because the broker rejects %s", variable, error)
                yield variable
