"""The programs with which an image prepares and starts its server."""

from __future__ import annotations

import getopt
import posixpath
import re
from abc import abstractmethod
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pykbroker.base.machine.clock import SystemClock, random_uuid
from pykbroker.base.uuids import format_uuid
from pykbroker.testing.docker.containers.images import families
from pykbroker.testing.docker.containers.programs.container import ContainerSystem
from pykbroker.testing.docker.containers.programs.scram import option_values, parse_credentials
from pykbroker.testing.docker.containers.programs.script_files import IMAGE_SCRIPT
from pykbroker.testing.docker.containers.shell.interpreter import Shell
from pykbroker.testing.docker.containers.shell.system import (
    UNKNOWN,
    Blocks,
    Call,
    MissingProgram,
    Program,
    UnknownProgram,
    Unsupported,
    program_name,
    require_known,
)
from pykbroker.testing.docker.containers.spec import ScramCredential

ENTRY_POINTS = {
    *(path for family in families.FAMILIES for path in family.entrypoint),
    "/app-entrypoint.sh",  # older Bitnami images
}
IMAGE_STARTS = {path for family in families.FAMILIES for path in family.start_scripts} - ENTRY_POINTS
START_SCRIPTS = ("kafka-server-start", "schema-registry-start", "zookeeper-server-start")
"""The scripts of the distributions, which take a properties file."""
ZOOKEEPER_CHECK = re.compile(r"KAFKA_ZOOKEEPER_CONNECT|zk-ready|/dub ensure \w+/d")
"""The checks that the usual workaround for KRaft removes from the scripts of old Confluent images."""
RPK_COMMANDS = ("acl", "cluster", "security", "topic")


class ServerStart(NamedTuple):
    """A command that starts a server.

    Attributes:
        properties: The absolute path of the file that is passed to one of START_SCRIPTS.
        overrides: Its `--override` arguments.
        redpanda: The arguments after `redpanda start`.
    """

    environment: Mapping[str, str]
    is_zookeeper: bool = False
    properties: str | None = None
    overrides: Sequence[str] = ()
    redpanda: Sequence[str] = ()


class ImageSystem(ContainerSystem):
    """A container whose script may start a server. Nothing is started; subclasses are notified instead."""

    @abstractmethod
    def on_start(self, start: ServerStart) -> None: ...

    def on_format(self, cluster_id: str | None, credentials: Sequence[ScramCredential]) -> None:
        """Handle `kafka-storage format`."""

    def assume(self, assumption: str) -> None:
        self.service.report.warn(self.service.command_key, f"assuming that {assumption}")

    def entry_point_command(self, words: Sequence[str]) -> list[str]:
        """Return the command that the image's entry point runs for these arguments."""
        family = self.service.family
        if words and re.match(r"(rpk )?redpanda start\b", words[0]):  # Redpanda's entry point splits words
            words = [*words[0].split(), *words[1:]]
        if family is families.REDPANDA and words and words[0] in (*RPK_COMMANDS, "start"):
            return ["rpk", *words]
        if family is families.DEBEZIUM and words and words[0] == "create-topic":
            return self._debezium_topic(words[1:])
        if (
            family is families.UBUNTU
            and words
            and (words[0].startswith("--") or words[0].endswith(".properties"))
        ):
            file = family.properties_files if words[0].startswith("--") else ()
            return ["kafka-server-start", *file, *words]
        return [*words]

    def _debezium_topic(self, words: Sequence[str]) -> list[str]:
        names = {"-p": "--partitions=", "-r": "--replication-factor=", "-c": "--config=cleanup.policy="}
        try:
            options, topics = getopt.getopt([*words], "p:r:c:")
        except getopt.GetoptError:
            return ["create-topic"]
        arguments = [names[name] + value for name, value in ({"-p": "1", "-r": "1"} | dict(options)).items()]
        broker = self.service.environment.get("KAFKA_BROKER", "kafka:9092")
        return ["kafka-topics", f"--bootstrap-server={broker}", "--create", *arguments, "--topic", *topics]

    def find_program(self, command: str) -> Program | None:
        name = program_name(command)
        on_path = {posixpath.basename(each) for each in IMAGE_STARTS if each.startswith("/usr/bin/")}
        if command in ENTRY_POINTS:
            return self._entry_point
        if command in (*IMAGE_STARTS, "start") or posixpath.basename(command) in {*on_path, *IMAGE_STARTS}:
            return self._image_start
        if name in START_SCRIPTS:
            return self._start_script
        if name in ("rpk", "redpanda"):
            return self._rpk
        if IMAGE_SCRIPT.fullmatch(command):
            return lambda call: 0
        own = {"kafka-storage": self._kafka_storage, "kill": self._kill, "sed": _sed}
        program = own.get(name) or super().find_program(command)
        if program is None and "/" in command and (source := self.service.files.missing_source(command)):
            raise MissingProgram(command, source)
        return program

    def _kill(self, call: Call) -> int:
        """A script may stop a server that it needed only for its setup, and wait for that."""
        self.has_killed |= call.arguments[:1] != ["-0"]
        return 0

    def _entry_point(self, call: Call) -> int:
        if not call.arguments:
            return self._image_start(call)
        shell = Shell(self, call.environment, call.directory)
        return shell.start(self.entry_point_command(call.arguments), call.streams)

    def _image_start(self, call: Call) -> int:
        """Run the text that the image would run on its way, and start the server."""
        shell = Shell(self, call.environment, call.directory)
        additions, self.files.additions = self.files.additions, {}
        for path, text in additions.items():
            # An unknown part of this text, typically a cluster ID from another container, is taken as one word.
            target = shell if path.endswith("/bash-config") else shell.child(shell.environment)
            target.run_text(text, call.streams, allows_unknown=True)
        scripts = (
            [f"{posixpath.dirname(call.command)}/ensure"] if IMAGE_SCRIPT.fullmatch(call.command) else []
        )
        if self.service.family is families.BITNAMI:
            folder = families.BITNAMI_INIT_SCRIPTS
            scripts = [f"{folder}/{name}" for name in self.files.names(folder) if name.endswith(".sh")]
        for path in filter(self.files.has_text, scripts):
            shell.start([path] if self.files.can_run(path) else ["bash", path], call.streams)
        self.on_start(ServerStart(shell.environment, is_zookeeper=call.name == "zkServer"))
        if call.name == "zkServer" and call.arguments == ["start"]:
            return 0
        raise Blocks

    def _start_script(self, call: Call) -> int:
        require_known(" ".join([call.name, *call.arguments]), call.arguments)
        file = next((call.path(word) for word in call.arguments if not word.startswith("-")), None)
        overrides = option_values(call.arguments, "--override")
        self.on_start(ServerStart(call.environment, call.name.startswith("zookeeper"), file, overrides))
        if "-daemon" in call.arguments:
            return 0
        raise Blocks

    def _rpk(self, call: Call) -> int:
        if "start" not in call.arguments[:2]:
            program = super().find_program("rpk")
            assert program is not None
            return program(
                call._replace(command="rpk", arguments=[call.name, *call.arguments][call.name == "rpk" :])
            )
        require_known(" ".join([call.name, *call.arguments]), call.arguments)
        self.on_start(
            ServerStart(call.environment, redpanda=call.arguments[call.arguments.index("start") + 1 :])
        )
        raise Blocks

    def _kafka_storage(self, call: Call) -> int:
        """The broker formats its own storage, so only the cluster ID and the credentials matter."""
        if call.arguments == ["random-uuid"]:
            call.print(format_uuid(random_uuid(SystemClock())))
        elif call.arguments[:1] == ["format"]:
            texts = option_values(call.arguments, "--add-scram", "-S")
            require_known("--add-scram", texts)
            known_ids = [
                each for each in option_values(call.arguments, "--cluster-id", "-t") if UNKNOWN not in each
            ]
            self.on_format(
                next(iter(known_ids), None), [each for text in texts for each in parse_credentials(text)]
            )
        else:
            raise Unsupported("of kafka-storage, only `format` and `random-uuid` are supported")
        return 0


def _sed(call: Call) -> int:
    path = call.path(call.arguments[-1]) if call.arguments else ""
    if not (IMAGE_SCRIPT.fullmatch(path) and ZOOKEEPER_CHECK.search(" ".join(call.arguments))):
        raise UnknownProgram(call.command)
    return 0
