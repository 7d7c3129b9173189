"""The mapping from a group or transactional ID to its coordinator's partition. Kafka counterpart: partitionFor."""

from __future__ import annotations

from functools import lru_cache

MAX_CACHED_KEY_CHARS = 255


def java_hash(text: str) -> int:
    """Return Java's String.hashCode, a signed 32-bit hash of the UTF-16 code units."""
    value = 0
    if text.isascii():
        for byte in text.encode():
            value = (value * 31 + byte) & 0xFFFFFFFF
    else:
        units = text.encode("utf-16-be", "surrogatepass")
        for high, low in zip(units[::2], units[1::2], strict=True):
            value = (value * 31 + (high << 8 | low)) & 0xFFFFFFFF
    return value - 0x100000000 if value & 0x80000000 else value


def partition_of(key: str, partitions: int) -> int:
    """Return the key's partition. Results are cached, except for long keys, with which a client could exhaust memory."""
    return (
        cached_partition(key, partitions)
        if len(key) <= MAX_CACHED_KEY_CHARS
        else compute_partition(key, partitions)
    )


def compute_partition(key: str, partitions: int) -> int:
    """Compute the partition with Kafka's Utils.abs, which maps the smallest integer to 0."""
    number = java_hash(key)
    return (0 if number == -0x80000000 else abs(number)) % partitions


cached_partition = lru_cache(maxsize=4096)(compute_partition)
