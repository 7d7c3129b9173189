"""Translate the environment variables of ZooKeeper's images into the properties of a zoo.cfg (zoo_cfg.py).

| image | properties | ensemble | server ID |
|---|---|---|---|
| zookeeper | ZOO_TICK_TIME, ZOO_CFG_EXTRA | ZOO_SERVERS="server.1=a:2888:3888;2181 ..." | ZOO_MY_ID |
| Confluent | ZOOKEEPER_TICK_TIME | ZOOKEEPER_SERVERS="a:2888:3888;b:2888:3888" | ZOOKEEPER_SERVER_ID |
| Bitnami | ZOO_TICK_TIME, ZOO_CFG_tickTime, ZOO_..._FILE | ZOO_SERVERS="a:2888:3888,b:2888:3888::5" | ZOO_SERVER_ID |

wurstmeister's image has no variables. Compose files mix the spellings, so all are always read: after its prefix, a
variable's name is compared with the properties regardless of case and punctuation. JVM options count too, because ZooKeeper
takes its security settings from `-Dzookeeper.*` and from a JAAS file.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping

from pykbroker.base.text.words import parse_list, strip_quotes
from pykbroker.config.file_view import HOST_FILES, FileView
from pykbroker.config.jvm_options import JAAS_PROPERTY, jaas_sections, system_properties
from pykbroker.config.zoo_cfg import SUPPORTED, Property, normalized
from pykbroker.errors import ConfigError

_PREFIX = re.compile(r"ZOO_CFG_(?!EXTRA$)|ZOO_|ZOOKEEPER_")
_JVM_OPTIONS = re.compile(
    r"(SERVER_)?JVMFLAGS|EXTRA_ARGS|(KAFKA|ZOO|ZOOKEEPER|JAVA)_(\w+_)?OPTS|(_JAVA|JAVA_TOOL|JDK_JAVA)_OPTIONS"
)
_INJECTED = re.compile(r"_SERVICE_(HOST|PORT)|_PORT_\d+_(TCP|UDP)")
"""Variables that Kubernetes and Docker links set for a service whose name begins with "zookeeper"."""
_SERVER_VARIABLES = re.compile(
    r"ALLOW_ANONYMOUS_LOGIN|ZOO_(?!LOG).*|ZOOKEEPER_((SECURE_)?CLIENT_PORT|SERVER_(ID|\d+)|TICK_TIME)"
)
_NAMES = {normalized(name): name for name in (*SUPPORTED, "servers", "cfgExtra")} | {
    "port": "clientPort",
    "portnumber": "clientPort",
    "listenallipsenabled": "quorumListenOnAllIPs",
    "serverid": "myid",
    "id": "myid",
}
_SERVER_SECTIONS = ("Server", "QuorumServer", "QuorumLearner")

MOUNTED_FILES = ("/conf/zoo.cfg", "/opt/bitnami/zookeeper/conf/zoo.cfg", "/opt/zookeeper-3.4.13/conf/zoo.cfg")
"""Where the official image, Bitnami's and wurstmeister's read their configuration."""
VOLUMES = {
    "/var/lib/zookeeper/data": ("/var/lib/zookeeper/data", "/var/lib/zookeeper/log"),
    "/var/lib/zookeeper": ("/var/lib/zookeeper/data", "/var/lib/zookeeper/log"),
    "/bitnami/zookeeper": ("/bitnami/zookeeper/data", None),
    "/bitnami": ("/bitnami/zookeeper/data", None),
    "/opt/zookeeper-3.4.13/data": ("/opt/zookeeper-3.4.13/data", None),
    "/data": ("/data", "/datalog"),
}
"""The mount points of the images' volumes, each with the image's dataDir and dataLogDir."""


def is_zookeeper_variable(name: str) -> bool:
    """Return whether `environment_properties` reads this variable."""
    return bool(_PREFIX.match(name) or _JVM_OPTIONS.fullmatch(name.removesuffix("_FILE")))


def configures_server(environ: Mapping[str, str]) -> bool:
    """Return whether the environment was written for a ZooKeeper image, as opposed to a client or a broker."""
    return any(
        _SERVER_VARIABLES.fullmatch(name) and not value.startswith("tcp://")
        for name, value in environ.items()
    )


def environment_properties(environ: Mapping[str, str], files: FileView = HOST_FILES) -> dict[str, Property]:
    """Return the properties that the environment sets. Raise StartError if a file that it names is unusable."""
    properties = {}
    # ZOO_CFG_* override the other variables, as in the images.
    for variable in sorted(filter(is_zookeeper_variable, environ), key=lambda each: ("_CFG_" in each, each)):
        value = strip_quotes(environ[variable])
        if value and not value.startswith("tcp://") and not _INJECTED.search(variable):
            for name, text in _translate(variable, value, files):
                properties[name] = Property(text, variable)
    return properties


def _translate(variable: str, value: str, files: FileView) -> Iterator[tuple[str, str]]:
    base = variable.removesuffix("_FILE")
    is_jvm_options = _JVM_OPTIONS.fullmatch(base) is not None
    if base != variable and (is_jvm_options or _property_name(base) in _NAMES.values()):
        variable, value = base, files.read_text(value, variable).strip()
    name = _property_name(variable)
    if is_jvm_options:
        yield from _jvm_properties(value, files)
    elif name == "cfgExtra" or (name == "servers" and "=" in value):
        for line in parse_list(value, " \t"):
            key, _, text = line.partition("=")
            yield key, text
    elif variable == "ZOOKEEPER_PORT" or (name == "servers" and re.fullmatch(r"[\w.-]+:\d+(/.*)?", value)):
        yield variable, value  # Clients use these names for the address that they connect to.
    elif name == "servers":
        yield from _server_list(value)
    else:
        yield name, value


def _property_name(variable: str) -> str:
    """Return the property that a variable sets, or the rest of its name if that property is not supported."""
    rest = _PREFIX.sub("", variable, count=1)
    if server := re.fullmatch(r"server[._](\d+)", rest, re.IGNORECASE):
        return f"server.{server[1]}"
    return _NAMES.get(normalized(rest), rest)


def _server_list(text: str) -> Iterator[tuple[str, str]]:
    """Yield the lines of a list without names. Servers are numbered by position, or by Bitnami's `::ID` suffix."""
    # A semicolon separates servers unless only a client address follows it.
    entries = re.split(r"[,\s]+|;\s*(?=[^;,\s]*:\d+:\d+)", text.strip(",; \n"))
    seen = set()
    for position, entry in enumerate(entries, 1):
        found = re.fullmatch(r"(.*)::(\d+)", entry.rstrip(";"))
        name = f"server.{found[2] if found else position}"
        if name in seen:
            raise ConfigError("ZOO_SERVERS", text, f"{name} appears twice; give each server its own ID")
        seen.add(name)
        yield name, found[1] if found else entry.rstrip(";")


def _jvm_properties(options: str, files: FileView) -> Iterator[tuple[str, str]]:
    for name, value in system_properties(options).items():
        if name == JAAS_PROPERTY:
            if _configures_sasl_server(value, files):
                yield name, value
        elif name.startswith(("zookeeper.", "jute.", "requireClientAuthScheme")):
            yield name.removeprefix("zookeeper."), value


def _configures_sasl_server(path: str, files: FileView) -> bool:
    """Return False only if the JAAS file is known to be for other programs, such as a broker that shares KAFKA_OPTS."""
    sections = jaas_sections(path, files)
    return sections is None or any(name in sections for name in _SERVER_SECTIONS)


def volume_data_dir(has_variables: bool) -> str | None:
    """Return the dataDir in a container's volume. `/data` may be anything, so it needs further evidence."""
    for mount_point, (data_dir, _) in VOLUMES.items():
        is_evident = mount_point != "/data" or has_variables or os.path.isdir(f"{data_dir}/version-2")
        if is_evident and os.path.isdir(mount_point):
            return data_dir
    return None


def volume_log_dir(data_dir: str) -> str | None:
    """Return the dataLogDir that an image has with this dataDir, if it is mounted and the log is not in `data_dir`."""
    log_dir = dict(VOLUMES.values()).get(data_dir)
    if log_dir is None or not os.path.isdir(log_dir):
        return None
    is_new = not os.path.isdir(f"{data_dir}/version-2")
    return log_dir if is_new or os.path.isdir(f"{log_dir}/version-2") else None
