"""The names and limits of SCRAM mechanisms, for modules that need no cryptography."""

from __future__ import annotations

MECHANISM_IDS = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}
"""The mechanisms by their number in the Kafka protocol."""

MIN_ITERATIONS = 4096
MAX_ITERATIONS = 16384
WARNING_PREFIX = "Warning: "  # Starts the message of a change that has succeeded, but does harm.
