"""The properties files inside the Kafka images."""

from __future__ import annotations

from pykbroker.testing.docker.containers.images.families import (
    APACHE,
    APACHE_DEFAULT_FILE,
    BITNAMI,
    CONFLUENT,
    CONFLUENT_LOCAL,
    UBUNTU,
)
from pykbroker.testing.docker.containers.images.family import FIRST_WITHOUT_ZOOKEEPER, Family, Release

_SINGLE_NODE = """\
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
"""
_ZOOKEEPER_MODE = f"""\
broker.id=0
zookeeper.connect=localhost:2181
group.initial.rebalance.delay.ms=0
{_SINGLE_NODE}"""
_KRAFT_MODE = f"""\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
controller.listener.names=CONTROLLER
log.dirs=/tmp/kraft-combined-logs
{_SINGLE_NODE}"""


def image_files(family: Family, release: Release) -> dict[str, str]:
    """Return the properties files inside an image, reduced to the settings that differ from the defaults."""
    if family is BITNAMI:  # its scripts remove the settings of both modes
        return {f"{family.home}/config/server.properties": _SINGLE_NODE}
    if family.home is None and family not in (CONFLUENT, CONFLUENT_LOCAL):
        return {}
    folder = f"{family.home}/config" if family.home else "/etc/kafka"
    if release >= FIRST_WITHOUT_ZOOKEEPER:
        files = {f"{folder}/server.properties": _KRAFT_MODE}
    else:
        files = {
            f"{folder}/server.properties": _ZOOKEEPER_MODE,
            f"{folder}/kraft/server.properties": _KRAFT_MODE,
            f"{folder}/zookeeper.properties": "clientPort=2181\n",
        }
    if family is UBUNTU:
        files[UBUNTU.properties_files[0]] = files[f"{folder}/server.properties"]
    return files | ({APACHE_DEFAULT_FILE: _KRAFT_MODE} if family is APACHE else {})
