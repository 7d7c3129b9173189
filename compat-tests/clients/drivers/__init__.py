"""One driver per client library, all with the same interface, so that each scenario is written once.

Python libraries run in this process, and the others as separate programs (program.py).
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker_conformance.clients.drivers.base import Cannot, Driver

NAMES = ("kafka-python", "confluent-kafka", "aiokafka")
PROGRAMS = ("java", "franz-go", "sarama", "kafka-go", "kafkajs", "platformatic", "rskafka")


def select_drivers(words: str) -> Sequence[str]:
    """Return the libraries that a `--clients` value selects, or raise ValueError."""
    groups = {"python": NAMES, "all": (*NAMES, *PROGRAMS)}
    names = [name for word in words.split(",") for name in groups.get(word, (word,))]
    if unknown := set(names) - set(groups["all"]):
        known = ", ".join((*groups, *groups["all"]))
        raise ValueError(f"unknown client {', '.join(sorted(unknown))}; choose from {known}")
    return list(dict.fromkeys(names))


def make(name: str, bootstrap: str) -> Driver:
    """Return a library's driver. The test is skipped if the library cannot be imported or built."""
    if name in PROGRAMS:
        from pykbroker_conformance.clients.drivers.program import ProgramDriver

        return ProgramDriver(name, bootstrap)
    try:
        return driver_class(name)(bootstrap)
    except ImportError as error:
        raise Cannot(f"{name} is not installed: {error}") from error


def driver_class(name: str) -> type[Driver]:
    if name == "kafka-python":
        from pykbroker_conformance.clients.drivers.kafka_python import KafkaPythonDriver

        return KafkaPythonDriver
    if name == "confluent-kafka":
        from pykbroker_conformance.clients.drivers.confluent import ConfluentDriver

        return ConfluentDriver
    assert name == "aiokafka", name
    from pykbroker_conformance.clients.drivers.aio import AiokafkaDriver

    return AiokafkaDriver
