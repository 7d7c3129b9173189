"""The default partitioners of the clients. Kafka counterpart: BuiltInPartitioner.

murmur2 is that of Java's producer, kafka-python and aiokafka. crc32 is that of librdkafka, and so of confluent-kafka.
"""

from __future__ import annotations

from zlib import crc32

from pykbroker.base.machine.clock import SystemClock

MURMUR2 = "murmur2"
CRC32 = "crc32"
PARTITIONERS = (MURMUR2, CRC32)
LIBRDKAFKA_PARTITIONERS = {MURMUR2: "murmur2_random", CRC32: "consistent_random"}
"""The value of librdkafka's setting `partitioner` for each of them."""

SEED = 0x9747B28C
MULTIPLIER = 0x5BD1E995
MASK = 0xFFFF_FFFF


def partition_for_key(key: bytes | None, partitions: int, partitioner: str = MURMUR2) -> int:
    """Return the partition for a key, or a random one without a key."""
    if key is None:
        return int.from_bytes(SystemClock().random_bytes(4), "big") % partitions
    if partitioner == CRC32:
        return crc32(key) % partitions
    return (murmur2(key) & 0x7FFF_FFFF) % partitions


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
