"""Run pykbroker's replacement for one of Kafka's scripts on behalf of a container.

The replacement runs in a child process, because it uses the standard streams and must be killable. It is given loopback
addresses and private copies of the container's files, so it reaches no other host and no file of this machine.
"""

from __future__ import annotations

import os
import re
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from io import StringIO
from queue import Empty, Queue
from tempfile import TemporaryDirectory
from typing import IO, TYPE_CHECKING

from pykbroker.base.processes.interpreter import python_command
from pykbroker.config.properties import parse_properties
from pykbroker.testing.docker.containers.programs.endpoints import Endpoint, find_endpoint
from pykbroker.testing.docker.containers.programs.scram import credentials_for_zookeeper, option_values
from pykbroker.testing.docker.containers.programs.zookeeper_shell import ZOOKEEPER_PORT
from pykbroker.testing.docker.containers.shell.system import (
    Call,
    Reader,
    Unsupported,
    Writer,
    decode,
    encode,
    quoted,
    require_known,
)
from pykbroker.testing.docker.containers.spec import HOST
from pykbroker.tools.client.setting_names import canonical_name

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.programs.container import ContainerSystem

_NAMES = """
    acls broker-api-versions client-metrics cluster configs consumer-groups delegation-tokens delete-records features
    get-offsets groups leader-election log-dirs metadata-quorum reassign-partitions share-groups streams-groups topics
    transactions consumer-perf-test producer-perf-test verifiable-consumer verifiable-producer console-consumer
    console-producer console-share-consumer avro-console-consumer avro-console-producer json-schema-console-consumer
    json-schema-console-producer protobuf-console-consumer protobuf-console-producer
"""
NAMES = [f"kafka-{name}" for name in _NAMES.split()]
"""The scripts that are clients. The others work on a broker's files or process."""

ADDRESS_OPTIONS = ("bootstrap-server", "broker-list")
DIRECT_OPTIONS = ("zookeeper", "authorizer-properties", "bootstrap-controller")
"""They bypass the brokers. The replacements cannot, so they connect to a broker instead."""
SETTINGS_FILE_OPTION = re.compile(r"(command|formatter|reader)-config|(admin|consumer|producer)\.config")
SETTING_OPTION = re.compile(r"(\w+-)?property|producer-props")
LOADS_CODE = re.compile(r"plugin\..*|ssl\.engine\..*|ssl\.providers|sasl\.kerberos\..*|offset\.store\..*")
CLUSTER_SHORT_OPTIONS = {"-b": "--bootstrap-server", "-c": "--command-config", "--config": "--command-config"}
JAAS_FILE = re.compile(r"-Djava\.security\.auth\.login\.config=(\S+)")
JAAS_CLIENT = re.compile(r"""\bKafkaClient\s*\{((?:"[^"]*"|[^"}])*)\}""")
NO_HOST_NAME_CHECK = {"ssl.endpoint.identification.algorithm": ""}
"""A broker's certificate names its container, and the client connects to loopback instead."""
POLL_INTERVAL_S = 0.1


class _Failure(Exception):
    """The real script would fail too."""


def run_kafka_script(system: ContainerSystem, call: Call) -> int:
    """Run the script that `call` names, and return its exit status.

    Raises:
        Unsupported: The command or an argument is not supported.
    """
    require_known(" ".join([call.name, *call.arguments]), call.arguments)
    try:
        if call.name == "kafka-configs" and (credentials := credentials_for_zookeeper(call.arguments)):
            broker = _direct_endpoint(system, option_values(call.arguments, "--zookeeper")[0]).broker
            assert broker is not None
            for credential in credentials:
                broker.add_scram_credential(credential)
            call.print(f"Completed updating config for entity: user-principal '{credentials[0].user}'.")
            return 0
        with TemporaryDirectory(prefix="pykbroker-script-") as folder:
            arguments = _Translation(system, call, folder).arguments()
            if broker_id := _readvertised_broker(call):
                _reject_proxy(system, call)
                call.print(f"Completed updating config for broker {broker_id}.")
                return 0
            return _run_process(system, call, arguments, folder)
    except _Failure as failure:
        return call.fail(str(failure))


def _readvertised_broker(call: Call) -> str:
    """Return the ID of the broker whose advertised listeners a call replaces, if it does nothing else.

    Testcontainers does that once it knows the published port. Here every listener already advertises its port on this
    machine, whatever the setting says.
    """
    options = {
        name: option_values(call.arguments, f"--{name}")
        for name in ("entity-type", "add-config", "delete-config")
    }
    if (
        call.name == "kafka-configs"
        and "--alter" in call.arguments
        and options["entity-type"] == ["brokers"]
        and not options["delete-config"]
        and re.fullmatch(r"advertised\.listeners=(\[[^\]]*\]|[^,]*)", ",".join(options["add-config"]))
    ):
        return "".join(option_values(call.arguments, "--entity-name"))
    return ""


def _reject_proxy(system: ContainerSystem, call: Call) -> None:
    """Raise Unsupported if a new advertised address is another port of this machine, which clients would bypass."""
    own = {str(port) for each in system.network() for port in (each.port, each.container_port)}
    for address, port in re.findall(r"://((?:localhost|127\.0\.0\.1):(\d+))", " ".join(call.arguments)):
        if port not in own:
            raise Unsupported(
                f"a running broker cannot begin to advertise {address}; set that address at its start"
            )


def _direct_endpoint(system: ContainerSystem, address: str) -> Endpoint:
    """Return the ZooKeeper at an address. Its `broker` is not None."""
    endpoint = system.connect(address, "zookeeper", ZOOKEEPER_PORT)
    if endpoint is None:
        raise _Failure(f"no ZooKeeper that pykbroker runs listens at {address}")
    if endpoint.broker is None:
        raise Unsupported(f"a script can use the ZooKeeper at {address} only while a broker is running")
    return endpoint


class _Translation:
    """Replaces the addresses and paths in a command line, and in the properties files that it names."""

    def __init__(self, system: ContainerSystem, call: Call, folder: str) -> None:
        self._system = system
        self._call = call
        self._folder = folder
        self._has_address = False
        self._has_registry = False

    def arguments(self) -> list[str]:
        words, translated = [*self._words()], []
        while words:
            word = words.pop(0)
            name, equals, value = word.lstrip("-").partition("=")
            if word.startswith("-") and (equals or words) and self._needs_translation(name):
                translated += self._option(name, value if equals else words.pop(0))
                while name == "producer-props" and words and not words[0].startswith("-"):
                    translated += self._option(name, words.pop(0))
            else:
                translated.append(word)
        if not self._has_address and not {"--help", "--version"} & {*translated}:
            raise _Failure("--bootstrap-server must be specified")
        if not self._has_registry and re.match("kafka-.+-console-", self._call.name):
            translated += self._option("property", "schema.registry.url=http://localhost:8081")  # the default
        return translated

    def _words(self) -> Iterator[str]:
        for word in self._call.arguments:
            if self._call.name == "kafka-cluster" and (
                found := re.fullmatch(r"(-?-config|-b|-c)(?!oo|om|lu)=?(.*)", word)
            ):
                option = CLUSTER_SHORT_OPTIONS.get(found[1], "--command-config")
                word = f"{option}={found[2]}" if found[2] else option
            yield word

    def _needs_translation(self, name: str) -> bool:
        if name == "broker-list" and self._call.name == "kafka-reassign-partitions":  # these are broker IDs
            return False
        return (
            name in (*ADDRESS_OPTIONS, *DIRECT_OPTIONS, "authorizer")
            or name.endswith("-file")
            or any(each.fullmatch(name) for each in (SETTINGS_FILE_OPTION, SETTING_OPTION))
        )

    def _option(self, name: str, value: str) -> list[str]:
        is_direct = option_values(self._call.arguments, *(f"--{each}" for each in DIRECT_OPTIONS))
        if name == "authorizer" or (is_direct and name in ("command-config", "zk-tls-config-file")):
            return []
        if name in DIRECT_OPTIONS:
            return self._direct_access(name, value)
        if name in ADDRESS_OPTIONS:
            value = self._broker_address(value)
        elif name.endswith("-file"):
            value = self._copy(self._read(value))
        elif SETTINGS_FILE_OPTION.fullmatch(name):
            value = self._settings_file(value, is_for_client=not name.startswith(("formatter", "reader")))
        else:
            setting, equals, text = value.partition("=")
            value = setting + equals + self._setting(setting.strip(), text)
        return [f"--{name}", value]

    def _broker_address(self, addresses: str) -> str:
        endpoint = self._system.connect(addresses, "kafka")
        if endpoint is None:
            raise _Failure(f"no broker that pykbroker runs listens at {addresses}")
        self._has_address = True
        return f"{HOST}:{endpoint.port}"

    def _direct_access(self, option: str, value: str) -> list[str]:
        """Return options that connect to a broker of that ZooKeeper or controller, with the broker's own credentials."""
        if option == "bootstrap-controller":
            host = value.partition(",")[0].rpartition(":")[0]
            broker = next(
                (each.broker for each in self._system.network() if each.is_at(host) and each.broker), None
            )
        else:
            broker = _direct_endpoint(self._system, value.removeprefix("zookeeper.connect=")).broker
        access = broker.own_client_settings() if broker else None
        if access is None:
            raise Unsupported(
                f"--{option} needs a broker there that has credentials of its own; use --bootstrap-server"
            )
        self._has_address = True
        port, settings = access
        file = self._copy(_format_properties({**settings, **NO_HOST_NAME_CHECK}))
        return ["--bootstrap-server", f"{HOST}:{port}", "--command-config", file]

    def _read(self, name: str) -> str:
        path = self._call.path(name)
        try:
            return (
                "".join(iter(self._call.streams.stdin.readline, ""))
                if path == "/dev/stdin"
                else self._system.read(path)
            )
        except OSError as error:
            raise _Failure(f"{name}: {error.strerror}") from None

    def _copy(self, text: str, suffix: str = "") -> str:
        require_known(self._call.name, [text])
        path = os.path.join(self._folder, f"{len(os.listdir(self._folder))}{suffix}")
        with open(path, "wb") as file:
            file.write(encode(text))
        return path

    def _settings_file(self, name: str, is_for_client: bool) -> str:
        try:
            given = parse_properties(self._read(name))
        except ValueError as error:
            raise _Failure(f"{name}: {error}") from None
        settings = {key: self._setting(key, value) for key, value in given.items()}
        if is_for_client:
            settings |= NO_HOST_NAME_CHECK
            found = JAAS_FILE.search(self._call.environment.get("KAFKA_OPTS", ""))
            if (
                found
                and "sasl.jaas.config" not in settings
                and (entry := JAAS_CLIENT.search(self._read(found[1])))
            ):
                settings["sasl.jaas.config"] = entry[1].strip()
        return self._copy(_format_properties(settings))

    def _setting(self, given_name: str, value: str) -> str:
        name = canonical_name(given_name) or given_name
        if LOADS_CODE.fullmatch(name) or name == "sasl.oauthbearer.metadata.authentication.type":
            raise Unsupported(f"the client setting {quoted(given_name)} is not supported in a container")
        if not value.strip():
            return value
        if name == "bootstrap.servers":
            # The script's option takes precedence, so an address that leads nowhere is no error.
            with suppress(_Failure):
                return self._broker_address(value)
            return ""
        if name.endswith((".location", ".file")):
            suffix = re.search(r"(\.\w{1,8})?$", value.strip())
            return self._copy(self._read(value.strip()), suffix[0] if suffix else "")
        if name.endswith(".url") or (name == "sasl.jaas.config" and ".location" in value):
            endpoint = find_endpoint(self._system.network, re.sub("//[^/]*@", "//", value), "registry")
            if endpoint is None:
                raise Unsupported(f"{given_name} does not name a schema registry that pykbroker runs")
            self._has_registry = True
            prefix = re.match(r"\s*(https?://([^/]*@)?)?", value)
            return f"{(prefix and prefix[1]) or 'http://'}{HOST}:{endpoint.port}"
        return value


def _format_properties(settings: Mapping[str, str]) -> str:
    def escape(text: str) -> str:
        return re.sub(
            r"[^\w./,-]", lambda found: found[0] if ord(found[0]) > 127 else f"\\u{ord(found[0]):04x}", text
        )

    return "".join(f"{escape(name)}={escape(value)}\n" for name, value in settings.items())


def _run_process(system: ContainerSystem, call: Call, arguments: Sequence[str], folder: str) -> int:
    if any("\0" in each for each in arguments):
        raise _Failure("an argument contains a NUL character")
    inherited = {
        name: value for name, value in os.environ.items() if not name.startswith(("PYKBROKER_", "KAFKA_"))
    }
    # If no option names a broker after all, the default must not be one on this machine.
    environment = inherited | {
        "PYKBROKER_BOOTSTRAP_SERVER": f"{HOST}:0",
        "PYTHONUTF8": "1",
        "PYTHONUNBUFFERED": "1",
    }
    reads_input = call.name.endswith("console-producer")
    if reads_input and isinstance(call.streams.stdin, StringIO):
        require_known(call.name, [call.streams.stdin.getvalue()])
    # A KafkaContainer runs inside pytest, which puts the tests' folders first in `sys.path`. They may have a `types.py`.
    command = python_command(
        "pykbroker.cli.kafka_scripts.script_process",
        folder,
        call.name,
        *arguments,
        environ=environment,
        inherits_path=False,
    )
    try:
        process = subprocess.Popen(
            command.arguments,
            stdin=subprocess.PIPE if reads_input else subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=command.environ,
            bufsize=0,
        )
    except OSError as error:
        raise _Failure(str(error)) from None
    output: Queue[tuple[Writer, bytes]] = Queue(maxsize=16)
    for pipe, writer in (process.stdout, call.streams.stdout), (process.stderr, call.streams.stderr):
        threading.Thread(target=_copy_output, args=(pipe, writer, output), daemon=True).start()
    if reads_input:
        threading.Thread(target=_copy_input, args=(call.streams.stdin, process.stdin), daemon=True).start()
    open_pipes = 2
    try:
        while open_pipes and not system.must_end:
            with suppress(Empty):
                writer, data = output.get(timeout=POLL_INTERVAL_S)
                open_pipes -= not data
                if data:
                    writer(decode(data))
    finally:
        if open_pipes:
            _end(process)
        while open_pipes:
            open_pipes -= not output.get()[1]
        process.wait()
    return process.returncode if process.returncode >= 0 else 128 - process.returncode


def _end(process: subprocess.Popen[bytes]) -> None:
    """Give a consumer a moment to leave its group, and then kill it."""
    process.terminate()
    with suppress(subprocess.TimeoutExpired):
        process.wait(2)
    process.kill()


def _copy_output(pipe: IO[bytes], writer: Writer, output: Queue[tuple[Writer, bytes]]) -> None:
    with pipe:
        while data := pipe.read(65536):
            output.put((writer, data))
    output.put((writer, b""))


def _copy_input(source: Reader, pipe: IO[bytes]) -> None:
    with suppress(OSError, ValueError), pipe:
        for line in iter(source.readline, ""):
            data = memoryview(encode(line))
            while data:
                data = data[pipe.write(data) :]
