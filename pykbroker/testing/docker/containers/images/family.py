"""The description of an image family."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

Release = tuple[int, int]

FIRST_WITHOUT_ZOOKEEPER = (4, 0)


class Role(Enum):
    KAFKA = "Kafka"
    REDPANDA = "Redpanda"
    ZOOKEEPER = "ZooKeeper"
    REGISTRY = "Schema Registry"


@dataclass(frozen=True, eq=False)
class Family:
    """Images that start in the same way.

    Attributes:
        name: The name for `--image-family`.
        images: Matches PUBLISHER/NAME of its images.
        example: One of these images.
        entrypoint: The image's ENTRYPOINT.
        command: The image's CMD.
        working_dir: The image's WORKDIR.
        exposed_ports: The ports of the image's EXPOSE.
        start_scripts: The scripts that configure the server from its variables and then start it.
        home: Where Kafka's distribution is unpacked, with its `bin` and `config` directories.
        programs: The path of each of Kafka's client scripts, with {} for its name.
        directories: Directories that it has besides the standard ones. Their other entries are not known.
        empty_directories: Those that have no entries apart from these directories.
        port_variables: For each of its servers, the variable that sets the port, and the default.
        reads_settings: Whether KAFKA_NUM_PARTITIONS sets num.partitions, and so on for every setting.
        variables: Matches the further variables that its scripts read.
        ignored_variables: Matches those without effect on clients. With this pattern, any other variable is reported.
        aliases: Maps a variable to the one that it overrides.
        defaults: The values of variables that are unset or empty. {kafka} stands for that entry of `port_variables`.
        sasl_defaults: Further defaults, for a broker with a SASL listener and without a JAAS configuration.
        inter_broker_user: The default name and password of such a broker, if its inter-broker listener uses SASL.
        properties_files: The files to which the variables are added. The first one that exists is used.
        generated_file: Where its scripts write the result.
        log_dir: The default of log.dirs, or of ZooKeeper's dataDir.
        log_lines: What its scripts log, in addition to the lines of the server.
        kraft_since: From this Kafka release on, a broker without zookeeper.connect is in KRaft mode.
        latest: The Kafka release of the tag `latest`, if the image is no longer updated.
    """

    name: str
    role: Role
    images: str
    example: str
    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    working_dir: str = "/"
    exposed_ports: tuple[int, ...] = ()
    start_scripts: tuple[str, ...] = ()
    home: str | None = None
    programs: str | None = None
    directories: tuple[str, ...] = ()
    empty_directories: tuple[str, ...] = ()
    port_variables: Mapping[str, tuple[str, int]] = field(default_factory=dict)
    reads_settings: bool = False
    variables: str = "(?!)"
    ignored_variables: str | None = None
    aliases: Mapping[str, str] = field(default_factory=dict)
    defaults: Mapping[str, str] = field(default_factory=dict)
    sasl_defaults: Mapping[str, str] = field(default_factory=dict)
    inter_broker_user: tuple[str, str] | None = None
    properties_files: tuple[str, ...] = ()
    generated_file: str | None = None
    log_dir: str = "/tmp/kafka-logs"
    log_lines: tuple[str, ...] = ()
    kraft_since: Release = FIRST_WITHOUT_ZOOKEEPER
    latest: Release | None = None
