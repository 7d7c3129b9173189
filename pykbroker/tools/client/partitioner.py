"""The default partitioner of Kafka's Java producer. Kafka counterpart: BuiltInPartitioner."""

from __future__ import annotations

from pykbroker.base.machine.clock import SystemClock

SEED = 0x9747B28C
MULTIPLIER = 0x5BD1E995
MASK = 0xFFFF_FFFF


def partition_for_key(key: bytes | None, partitions: int) -> int:
    """Return the partition for a key, or a random one without a key."""
    hashed = int.from_bytes(SystemClock().random_bytes(4), "big") if key is None else murmur2(key)
    return (hashed & 0x7FFF_FFFF) % partitions


def murmur2(data: bytes) -> int:
    """Compute the 32-bit MurmurHash2 with Kafka's seed."""
    size = len(data)
    hashed = SEED ^ size
    aligned = size & ~3
    for at in range(0, aligned, 4):
        word = int.from_bytes(data[at : at + 4], "little") * MULTIPLIER & MASK
        word = (word ^ word >> 24) * MULTIPLIER & MASK
        hashed = hashed * MULTIPLIER & MASK ^ word
    if aligned < size:
        hashed = (hashed ^ int.from_bytes(data[aligned:], "little")) * MULTIPLIER & MASK
    hashed = (hashed ^ hashed >> 13) * MULTIPLIER & MASK
    return hashed ^ hashed >> 15
