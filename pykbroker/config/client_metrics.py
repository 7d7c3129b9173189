"""The settings of a client metrics subscription (KIP-714), which is config resource type 16.

core/telemetry applies them. Kafka counterpart: ClientMetricsConfigs.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from pykbroker.config.described import Described, Source, Synonym
from pykbroker.config.overrides import described_names, invalid
from pykbroker.config.setting import Table
from pykbroker.config.tables import client_metrics
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

CLIENT_METRICS = Table(client_metrics.ROWS)
MATCH_ATTRIBUTES = (
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
)
"""The client attributes that a `match` pattern can select by."""
LONGEST_PATTERN = 1000


def describe_client_metrics(
    overrides: Mapping[str, str], names: Iterable[str] | None = None
) -> list[Described]:
    """Return a subscription's DescribeConfigs entries: all of them, or those in `names` if that is not empty."""
    return [_describe(overrides, name) for name in described_names(CLIENT_METRICS, overrides, names)]


def _describe(overrides: Mapping[str, str], name: str) -> Described:
    """Describe one setting. As in Kafka, the default is not among the synonyms."""
    setting = CLIENT_METRICS[name]
    value, source = setting.default or "", Source.DEFAULT
    synonyms: tuple[Synonym, ...] = ()
    if name in overrides:
        value, source = overrides[name], Source.CLIENT_METRICS
        synonyms = (Synonym(name, value, source),)
    return Described(name, value, source, synonyms, False, False, setting.type_code, setting.doc)


def patterns_of(match: str) -> Iterator[tuple[str, str]]:
    """Yield the attribute and the pattern of each entry of `match`."""
    for row in filter(None, map(str.strip, match.split(","))):
        attribute, _, pattern = row.partition("=")
        yield attribute.strip(), pattern.strip()


def check_client_metrics(configs: Mapping[str, str]) -> None:
    """Validate a subscription. core/telemetry/subscriptions.py checks whether its regular expressions are supported.

    Raises:
        ApiError: INVALID_REQUEST for a bad name or value, or INVALID_CONFIG for a bad pattern.
    """
    for name, value in configs.items():
        setting = CLIENT_METRICS.get(name)
        if setting is None:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown client metrics configuration: {name}")
        try:
            setting.parse(value)
        except ValueError as error:
            raise ApiError(
                ErrorCode.INVALID_REQUEST,
                f"Invalid value {setting.shown(value)} for configuration {name}: {error}",
            ) from None
    for attribute, pattern in patterns_of(configs.get("match", "")):
        if attribute not in MATCH_ATTRIBUTES or not pattern:
            raise invalid(
                f"Illegal client matching pattern: {attribute}={pattern}; give NAME=PATTERN, where NAME is one of"
                f" {', '.join(MATCH_ATTRIBUTES)}"
            )
        if len(pattern) > LONGEST_PATTERN:
            raise invalid(
                f"A client matching pattern has {len(pattern)} characters; the limit is {LONGEST_PATTERN}"
            )
