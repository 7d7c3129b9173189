"""The settings of a client metrics subscription (KIP-714). `pykbroker.config.setting` describes the row format."""

from __future__ import annotations

ROWS = """
# Subscriptions
metrics | list '' |  | dynamic | used
    The name prefixes of the metrics that clients should push. An empty list subscribes to none.
interval.ms | int 300000 | 100..3600000 | dynamic | used
    How often clients should push their metrics.
match | list '' |  | dynamic | used
    Selects clients by NAME=REGEX, where NAME is client_id, client_software_name or similar. Empty selects all.
"""
