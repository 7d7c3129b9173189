"""Notes that are shown next to a value: error names, API names and dates."""

from __future__ import annotations

from datetime import UTC, datetime

from wire.catalog import apis
from wire.errors import ErrorCode
from wire.tool.trace import TraceNode

# Plausible record timestamps: the years 1973 to 5138.
MIN_TIMESTAMP_MS = 10**11
MAX_TIMESTAMP_MS = 10**14

_ERRORS = {int(code): code.name for code in ErrorCode}
_NUMBERS = {
    ("acks", -1): "all in-sync replicas",
    ("acks", 0): "no response",
    ("acks", 1): "the leader",
    ("isolation_level", 0): "read_uncommitted",
    ("isolation_level", 1): "read_committed",
}


def annotate(node: TraceNode) -> str:
    value = node.value
    if not isinstance(value, int) or isinstance(value, bool) or node.shape != "value":
        return ""
    if node.name.endswith("error_code"):
        return _ERRORS.get(value, "unknown error code")
    if node.name in ("api_key", "request_api_key"):
        return apis()[value][0].name.removesuffix("Request") if value in apis() else "unknown API"
    if (node.type == "int64" and "timestamp" in node.name) or node.name == "log_append_time_ms":
        return time_text(value)
    return _NUMBERS.get((node.name, value), "")


def time_text(ms: int) -> str:
    """Format a timestamp as UTC, or return "" if it is implausible."""
    if not MIN_TIMESTAMP_MS <= ms <= MAX_TIMESTAMP_MS:
        return ""
    return datetime.fromtimestamp(ms // 1000, UTC).strftime("%Y-%m-%d %H:%M:%S") + f".{ms % 1000:03} UTC"
