"""The commands of Redpanda's rpk that tests use for their setup, expressed with Kafka's scripts."""

from __future__ import annotations

import getopt
import re
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from pykbroker.config.jaas import SCRAM_MODULE
from pykbroker.testing.docker.containers.programs.endpoints import Endpoint, find_endpoint
from pykbroker.testing.docker.containers.programs.kafka_scripts import run_kafka_script
from pykbroker.testing.docker.containers.shell.system import Buffer, Call, Unsupported, quoted, require_known
from pykbroker.testing.docker.containers.spec import ScramCredential

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.programs.container import ContainerSystem

SHARED_OPTIONS = "X:config-opt= brokers= user= password= sasl-mechanism= api-urls= v:verbose"
"""Each entry is [LETTER:]NAME, followed by = if the option has a value."""
SETTINGS = {
    "brokers": "brokers",
    "user": "user",
    "pass": "password",
    "sasl.mechanism": "sasl-mechanism",
    "admin.hosts": "api-urls",
}
"""Maps each supported setting of -X, which is also a variable such as RPK_BROKERS, to the equivalent option."""
ACL_OPTIONS = """
    allow-principal= deny-principal= allow-host= deny-host= operation= topic= group= transactional-id= cluster
    resource-pattern-type=
"""
CLIENT_FILE = "/tmp/.rpk-client.properties"


class _Command:
    """One rpk command with its parsed options."""

    def __init__(self, system: ContainerSystem, call: Call, words: Sequence[str], own_options: str) -> None:
        self.system = system
        self.call = call
        entries = [each.rpartition(":") for each in f"{SHARED_OPTIONS} {own_options}".split()]
        long_names = {f"-{letter}": name.rstrip("=") for letter, _, name in entries if letter}
        letters = "".join(letter + ":" * name.endswith("=") for letter, _, name in entries if letter)
        try:
            given, self.operands = getopt.gnu_getopt([*words], letters, [*{name for _, _, name in entries}])
        except getopt.GetoptError as error:
            raise Unsupported(
                f"the option {quoted(error.opt)} of this rpk command is not supported"
            ) from None
        self.options = [(long_names.get(name, name[2:]), value.removeprefix("=")) for name, value in given]
        variables = {"RPK_BROKERS": call.environment.get("REDPANDA_BROKERS", ""), **call.environment}
        self.values = {
            option: value
            for name, option in SETTINGS.items()
            if (value := variables.get(f"RPK_{name.upper().replace('.', '_')}"))
        }
        for name, value in self.options:
            if name == "config-opt":
                setting, _, value = value.partition("=")
                if setting not in SETTINGS:
                    raise Unsupported(f"the rpk setting {quoted(setting)} is not supported")
                name = SETTINGS[setting]
            self.values[name] = value

    def broker_at(self, default_option: str) -> Endpoint | None:
        """Return a listener of the broker that an option names, whatever its port, or else of this container."""
        host = (
            self.values.get(default_option, "localhost").split(",")[0].rpartition("://")[2].partition(":")[0]
        )
        return next(
            (each for each in self.system.network() if each.kind == "kafka" and each.is_at(host)), None
        )

    def script(self, name: str, *arguments: str) -> tuple[int, str]:
        """Run one of Kafka's scripts, and return its exit status and its output."""
        own = self.broker_at("brokers")
        brokers = self.values.get("brokers") or f"localhost:{own.container_port if own else 9092}"
        endpoint = find_endpoint(self.system.network, brokers, "kafka", default_port=9092)
        connection = ["--bootstrap-server", brokers if ":" in brokers or not endpoint else f"{brokers}:9092"]
        if "user" in self.values:
            user, password = (
                re.sub(r'(["\\])', r"\\\\\1", self.values.get(each, "")) for each in ("user", "password")
            )
            self.system.files.container.write(
                CLIENT_FILE,
                "security.protocol=SASL_PLAINTEXT\n"
                f"sasl.mechanism={self.values.get('sasl-mechanism', 'SCRAM-SHA-256').upper()}\n"
                f'sasl.jaas.config={SCRAM_MODULE} required username="{user}" password="{password}";\n',
            )
            connection += ["--command-config", CLIENT_FILE]
        output = Buffer()
        streams = self.call.streams._replace(stdout=output.write, stderr=output.write)
        call = self.call._replace(command=name, arguments=[*connection, *arguments], streams=streams)
        return run_kafka_script(self.system, call), output.text()

    def print_table(self, *rows: Sequence[str]) -> None:
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        self.call.print(*("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows))

    def for_each_topic(self, script: str, *arguments: str) -> int:
        if not self.operands:
            return self.call.fail("at least one topic is required")
        results = {topic: self.script(script, *arguments, "--topic", topic) for topic in self.operands}
        rows = [(topic, _status_text(*result)) for topic, result in results.items()]
        self.print_table(("TOPIC", "STATUS"), *rows)
        return int(any(status for status, _ in results.values()))


def _status_text(status: int, output: str) -> str:
    reason = output.strip().rpartition("\n")[2].rpartition(" : ")[2]
    return "OK" if not status else f"TOPIC_ALREADY_EXISTS: {reason}" if "already exists" in reason else reason


def _create_topics(command: _Command) -> int:
    names = {"partitions": "--partitions", "replicas": "--replication-factor"}
    counts = [
        f"{names[name]}={command.values[name]}" for name in names if command.values.get(name, "-1") != "-1"
    ]
    configs = [f"--config={value}" for name, value in command.options if name == "topic-config"]
    flags = ["--if-not-exists"] * ("if-not-exists" in command.values)
    return command.for_each_topic("kafka-topics", "--create", *counts, *configs, *flags)


def _delete_topics(command: _Command) -> int:
    return command.for_each_topic("kafka-topics", "--delete")


def _alter_topics(command: _Command) -> int:
    pairs = [value.partition("=") for name, value in command.options if name == "set"]
    configs = ",".join(f"{name}=[{value}]" for name, _, value in pairs)
    return command.for_each_topic("kafka-configs", "--alter", "--add-config", configs)


def _list_topics(command: _Command) -> int:
    status, output = command.script("kafka-topics", "--describe", "--exclude-internal")
    if status:
        return command.call.fail(output.strip())
    rows = re.findall(r"(?m)^Topic: (\S+)\t.*PartitionCount: (\d+)\s+ReplicationFactor: (\d+)", output)
    command.print_table(("NAME", "PARTITIONS", "REPLICAS"), *sorted(rows))
    return 0


def _describe_topic(command: _Command) -> int:
    """Print the summary and the settings of a topic. Like rpk, this fails if the topic does not exist."""
    if len(command.operands) != 1:
        raise Unsupported("`rpk topic describe` is supported only for exactly one topic")
    (topic,) = command.operands
    status, settings = command.script("kafka-configs", "--describe", "--all", "--topic", topic)
    _, output = command.script("kafka-topics", "--describe")
    counts = re.search(
        rf"(?m)^Topic: {re.escape(topic)}\t.*PartitionCount: (\d+)\s+ReplicationFactor: (\d+)", output
    )
    if status or counts is None:
        return command.call.fail(settings.strip() if status else f"UNKNOWN_TOPIC_OR_PARTITION: {topic}")

    command.call.print("SUMMARY", "=======")
    command.print_table(("NAME", topic), ("PARTITIONS", counts[1]), ("REPLICAS", counts[2]))
    command.call.print("", "CONFIGS", "=======")
    rows = re.findall(r"(?m)^  ([\w.]+)=(.*) sensitive=\w+ synonyms=\{(\w*)", settings)
    command.print_table(
        ("KEY", "VALUE", "SOURCE"),
        *((name, value, source or "DEFAULT_CONFIG") for name, value, source in rows),
    )
    return 0


def _produce(command: _Command) -> int:
    if len(command.operands) != 1:
        return command.call.fail("exactly one topic is required")
    status, output = command.script("kafka-console-producer", "--topic", command.operands[0])
    return status and command.call.fail(output.strip())


def _cluster_info(command: _Command) -> int:
    status, output = command.script("kafka-broker-api-versions")
    if status:
        return command.call.fail(output.strip())
    command.call.print("BROKERS", "=======")
    rows = re.findall(r"(?m)^(\S+):(\d+) \(id: (\d+)", output)
    command.print_table(("ID", "HOST", "PORT"), *((node, host, port) for host, port, node in rows))
    return 0


def _cluster_health(command: _Command) -> int:
    endpoint = command.broker_at("api-urls")
    if endpoint is None or endpoint.broker is None:
        return command.call.fail("no broker that pykbroker runs listens there")
    is_healthy = not endpoint.broker.has_unhealthy_partitions()
    command.call.print("CLUSTER HEALTH OVERVIEW", "=" * 23, f"{'Healthy:':34}{str(is_healthy).lower()}")
    return 0 if is_healthy else 10


def _create_user(command: _Command) -> int:
    """rpk uses the admin API for this, so it needs no SASL credentials."""
    endpoint, values = command.broker_at("api-urls"), command.values
    if endpoint is None or endpoint.broker is None:
        return command.call.fail("no broker that pykbroker runs listens there")
    user = "".join(command.operands[:1]) or values.get("new-username", "")
    password = values.get("new-password") or values.get("password", "")
    mechanism = values.get("mechanism", "SCRAM-SHA-256").upper()
    if not (user and password and mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512")):
        return command.call.fail("a user name, a password and a SCRAM mechanism are required")
    endpoint.broker.add_scram_credential(ScramCredential(user, mechanism, password))
    command.call.print(f'Created user "{user}".')
    return 0


def _create_acls(command: _Command) -> int:
    arguments = []
    for name, values in command.options:
        for value in values.split(",") if name in ACL_OPTIONS.replace("=", "").split() else ():
            if name.endswith("principal") and ":" not in value:
                value = f"User:{value}"
            arguments.append(
                f"--{name}={value.replace('_', '') if name == 'operation' else value}".rstrip("=")
            )
    status, output = command.script("kafka-acls", "--add", *arguments)
    return status and command.call.fail(output.strip())


COMMANDS: dict[str, tuple[Callable[[_Command], int], str]] = {
    "topic create": (_create_topics, "p:partitions= r:replicas= c:topic-config= if-not-exists"),
    "topic delete": (_delete_topics, ""),
    "topic alter-config": (_alter_topics, "s:set= no-confirm"),
    "topic (list|ls)": (_list_topics, ""),
    "topic (describe|info)": (_describe_topic, ""),
    "topic produce": (_produce, ""),
    "cluster (info|metadata|status)": (_cluster_info, ""),
    "cluster health": (_cluster_health, "e:exit-when-healthy w:watch"),
    "(acl|security) user create": (_create_user, "p:new-password= new-username= mechanism="),
    "(security )?acl create": (_create_acls, ACL_OPTIONS),
}


def run_rpk(system: ContainerSystem, call: Call) -> int:
    """Run an rpk command, and return its exit status.

    Raises:
        Unsupported: The command or an argument is not supported.
    """
    require_known(" ".join(["rpk", *call.arguments]), call.arguments)
    words = [*call.arguments]
    leading: list[str] = []
    while words and words[0].startswith("-"):
        count = 1 if "=" in words[0] or words[0] in ("-v", "--verbose") else 2
        leading, words = leading + words[:count], words[count:]
    for pattern, (function, options) in COMMANDS.items():
        for count in 2, 3:
            if re.fullmatch(pattern, " ".join(words[:count])):
                return function(_Command(system, call, leading + words[count:], options))
    raise Unsupported(f"{quoted(' '.join(['rpk', *words[:3]]))} is not supported")
