"""Run the same command lines with Kafka's scripts and with pykbroker's replacements, and list the differences.

    python -m tests.programs.differential.command_lines [LIST ...]   run these files from lines/, or all of them
    ... --reference 3.9.2                                   compare with the last Kafka release that uses ZooKeeper
    ... --verbose                                           print the output of every command

Kafka's scripts run against Apache Kafka and the replacements against pykbroker, each in their own directory. The output, the
exit code and the resulting cluster state are compared. A list contains ordinary shell command lines:

    # A comment. `brokers` lists the rack of each broker, and `set` configures all brokers.
    #! brokers a a b
    #! set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    echo '{"topics": [{"topic": "orders"}]}' > topics.json
    kafka-topics.sh --create --topic orders --bootstrap-server localhost:9092
    echo y | bin/kafka-acls.sh --remove ... | grep -c orders

localhost:9092 is replaced by the broker's address, and sh runs the commands before and after a script. known_lines.toml
lists the intended differences.
The exit code is 0 if all differences are known, 1 if not, and 2 for a usage error or a broker that failed to start.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import shlex
import subprocess
import sys
import tempfile
import time
import tomllib
import traceback
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path

from pykbroker import cli
from pykbroker.tools.client.cluster import Cluster as ClusterClient
from pykbroker.tools.client.config_requests import BROKER, alter_configs, describe_configs
from pykbroker.tools.client.errors import CommandError
from pykbroker_conformance.harness.cluster import Cluster, PykbrokerCluster
from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.harness.process import BrokerProcess, PykbrokerProcess, StartFailed
from pykbroker_conformance.reference.cluster import KafkaCluster
from pykbroker_conformance.reference.kafka import COMMON, NEWEST, VERSIONS
from pykbroker_conformance.reference.observable import ACL_AUTHORIZER
from pykbroker_conformance.reference.scripts import CLASSES, KafkaScripts, ScriptResult
from tests.programs.differential.cluster_state import REASSIGNING, cluster_state

LISTS = Path(__file__).with_name("lines")
KNOWN = Path(__file__).with_name("known_lines.toml")
AUTHORIZER = "authorizer.class.name"
SCRIPT = re.compile(r"(?:\S*/)?(kafka-[a-z-]+)(?:\.sh)?")
ADDRESS = "localhost:9092"
PIPES = re.compile(r"""((?:[^|>'"\\]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")+)(\||>|$)""", re.DOTALL)
"""Matches each command of a line, and the pipe or redirection after it."""

VARYING = re.compile(
    r"(?<=TopicId: )[\w-]{22}|(?<=Cluster ID: )[\w-]{22}|(?<=ClusterId: )[\w-]{22}|(?<=client-metrics )[\w-]{22}(?=:)"
    r"|(?<=127.0.0.1[: ])\d+|\b\d{13,16}\b|(?<=Exception: ).+"
    r"|\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b"
)
DATA = re.compile(r"FOLDER/[^\",]*/(data/log|data)\b")
SETTINGS_IN_LINE = re.compile(r"(?<=Configs: ).+|(?<= are )\S+=.+")
ORDERED_SCRIPT = "kafka-console-consumer"
"""The only script whose output order is compared. The others print in hash table order."""

READ_ONLY = re.compile(r" (--list|--describe|describe|--version)( |$)")
FAILURE = re.compile(r"Error|Could not|Can not|Caused by|\.\.\. \d+ more|\S*Exception|at |\S+-\d+: ")
SETTLE_TIMEOUT_S = 5.0
"""The maximum wait for Kafka's brokers to apply what the controller has written."""


@dataclass(slots=True)
class KnownDifference:
    """An entry of known_lines.toml. Its fields are fnmatch patterns in which brackets are literal."""

    line: str
    part: str
    reason: str
    ours: str = "*"
    theirs: str = "*"
    reference: str = "*"
    uses: int = 0

    def matches(self, finding: Finding, reference: str) -> bool:
        pairs = (
            (finding.line, self.line),
            (finding.part, self.part),
            (finding.ours, self.ours),
            (finding.theirs, self.theirs),
            (reference, self.reference),
        )
        return all(fnmatchcase(value, pattern.replace("[", "[[]")) for value, pattern in pairs)


@dataclass(slots=True)
class Finding:
    """One difference for a command line. `part` is "output", "exit code" or "cluster"."""

    line: str
    part: str
    ours: str
    theirs: str
    source: str

    def __str__(self) -> str:
        """Show only the lines that one side has and the other lacks."""
        ours, theirs = self.ours.splitlines(), self.theirs.splitlines()
        only = [line for line in ours if line not in theirs], [line for line in theirs if line not in ours]
        headings = [f"    {self.part}: {side}" for side in ("ours", "theirs")]
        rows = [
            "\n           ".join([head, *(lines or ["(the same lines in another order, or none)"])])
            for head, lines in zip(headings, only, strict=True)
        ]
        return "\n".join([f"{self.source}  {self.line}", *rows])


@dataclass(slots=True)
class CommandList:
    """A file of numbered command lines, with the racks and settings of its brokers."""

    name: str
    lines: list[tuple[int, str]] = field(default_factory=list)
    racks: list[str] = field(default_factory=list)
    settings: dict[str, str] = field(default_factory=dict)


def read_list(path: Path) -> CommandList:
    found = CommandList(path.stem)
    text = path.read_text().replace("\\\n", "")
    for number, line in enumerate(text.splitlines(), 1):
        rest = line.removeprefix("#!").strip().partition(" ")[2]
        if line.startswith("#! brokers"):
            found.racks = rest.split()
        elif line.startswith("#! set"):
            name, _, value = rest.partition("=")
            found.settings[name] = value
        elif line.strip() and not line.startswith("#"):
            found.lines.append((number, line))
    return found


@dataclass
class Side:
    """One implementation of the scripts, with its cluster and its working directory."""

    bootstrap: str
    folder: Path

    def begin(self, script: str, words: Sequence[str], stdin: bytes) -> None:
        raise NotImplementedError

    def end(self) -> ScriptResult:
        raise NotImplementedError

    def shell(self, command: str, stdin: bytes = b"") -> str:
        done = subprocess.run(
            ["sh", "-c", command], input=stdin, stdout=subprocess.PIPE, cwd=self.folder, check=False
        )
        return done.stdout.decode(errors="replace")


@dataclass
class Ours(Side):
    """Runs each pykbroker command in a forked process, which saves the imports."""

    def begin(self, script: str, words: Sequence[str], stdin: bytes) -> None:
        self._files = [tempfile.TemporaryFile() for _ in range(3)]  # noqa: SIM115
        self._files[0].write(stdin)
        self._files[0].seek(0)
        sys.stdout.flush()
        self._pid = os.fork()
        if self._pid == 0:
            code = 1
            try:
                os.chdir(self.folder)
                for number, file in enumerate(self._files):
                    os.dup2(file.fileno(), number)
                code = cli.main([script, *words])
                sys.stdout.flush()
            except BaseException:
                traceback.print_exc()
            finally:
                sys.stderr.flush()
                os._exit(code)

    def end(self) -> ScriptResult:
        _, status = os.waitpid(self._pid, 0)
        texts = []
        for file in self._files:
            file.seek(0)
            texts.append(file.read().decode(errors="replace"))
            file.close()
        return ScriptResult(os.waitstatus_to_exitcode(status), texts[1], texts[2])


@dataclass
class Theirs(Side):
    scripts: KafkaScripts

    def begin(self, script: str, words: Sequence[str], stdin: bytes) -> None:
        self.scripts.begin(script, words, stdin)

    def end(self) -> ScriptResult:
        return self.scripts.end()


def split_command_line(line: str) -> tuple[str, str, list[str], str]:
    """Return the text before the script, its name, its arguments, and the text after it.

    A line without a script is returned entirely as the first part.
    """
    start = 0
    for part in PIPES.finditer(line):
        found = SCRIPT.match(part[1].strip().partition(" ")[0])
        if found and found[1] in CLASSES:
            after = line[part.start(2) :].strip()
            words = shlex.split(part[1])[1:]
            return line[:start].rstrip(" |"), found[1], words, after.removeprefix("|")
        start = part.end()
    return line, "", [], ""


def run(line: str, sides: Sequence[Side]) -> list[ScriptResult]:
    """Run a command line on all sides concurrently."""
    before, script, words, after = split_command_line(line)
    inputs = [side.shell(before).encode() if before else b"" for side in sides]
    if not script:
        return [ScriptResult(0, "", "")] * len(sides)
    for side, stdin in zip(sides, inputs, strict=True):
        side.begin(script, [word.replace(ADDRESS, side.bootstrap) for word in words], stdin)
    found = []
    for side in sides:
        done = side.end()
        if after:
            command = f"cat {after}" if after.startswith(">") else after
            done = done._replace(out=side.shell(command, done.out.encode()))
        found.append(done)
    return found


def comparable(text: str, side: Side) -> str:
    """Normalize output: replace paths, addresses and IDs, collapse spaces, and sort lists of configs."""
    text = DATA.sub("DATA", text.replace(str(side.folder.parent), "FOLDER"))
    for address in side.bootstrap.split(","):
        text = text.replace(address, ADDRESS)
    lines = (VARYING.sub("ID", " ".join(line.split())) for line in text.splitlines())
    return "\n".join(SETTINGS_IN_LINE.sub(sort_settings, line) for line in lines if line)


def sort_settings(settings: re.Match[str]) -> str:
    """Sort a list of configs, which Kafka prints in hash table order."""
    return ",".join(sorted(map(str.strip, settings[0].split(","))))


def without_error_messages(done: ScriptResult, text: str) -> str:
    """Remove the error messages from a failed command's output, because the tools word them differently."""
    if not done.code:
        return text
    return "\n".join(line for line in text.splitlines() if not FAILURE.match(line))


def state_if_ready(bootstrap: str) -> list[str]:
    """Return the cluster's state, or the error while a partition has no leader or a topic is being deleted."""
    try:
        return cluster_state(bootstrap)
    except CommandError as error:
        return [str(error)]


def state_differences(sides: Sequence[Side], before: Sequence[set[str]] = (set(), set())) -> list[set[str]]:
    """Return the state lines that only ours has and that only theirs has, after both clusters have settled.

    `before` is the previous result.
    """
    deadline = time.monotonic() + SETTLE_TIMEOUT_S
    while True:
        ours, theirs = (
            {comparable(line, side) for line in state_if_ready(side.bootstrap.partition(",")[0])}
            for side in sides
        )
        only = [ours - theirs, theirs - ours]
        has_settled = only[0] <= before[0] and only[1] <= before[1] and REASSIGNING not in ours | theirs
        if has_settled or time.monotonic() > deadline:
            return only
        time.sleep(0.05)


def compare_list(lines: CommandList, sides: Sequence[Side], is_verbose: bool) -> Iterator[Finding]:
    """Run a list's command lines and yield the findings. A difference in cluster state is reported only once."""
    before = state_differences(sides)
    for number, line in lines.lines:
        source = f"{lines.name}.txt:{number}"
        ours, theirs = run(line, sides)
        if is_verbose:
            print(f"--- {source} {line}\n{ours}\n{theirs}", flush=True)
        outputs = [
            without_error_messages(done, comparable(done.out, side))
            for done, side in zip((ours, theirs), sides, strict=True)
        ]
        if ORDERED_SCRIPT not in line:
            outputs = ["\n".join(sorted(output.splitlines())) for output in outputs]
        if outputs[0] != outputs[1]:
            yield Finding(line, "output", outputs[0], outputs[1], source)
        if ours.code != theirs.code:
            texts = [f"{done.code} {done.err.strip()[:200]}" for done in (ours, theirs)]
            yield Finding(line, "exit code", texts[0], texts[1], source)
        if READ_ONLY.search(line):
            continue  # The state is compared after the next line that can change it.
        states = state_differences(sides, before)
        fresh = [sorted(now - then) for now, then in zip(states, before, strict=True)]
        if any(fresh):
            yield Finding(line, "cluster", "\n".join(fresh[0]), "\n".join(fresh[1]), source)
        before = states


@contextlib.contextmanager
def brokers(lines: CommandList, reference: str, folder: Path) -> Iterator[tuple[str, str]]:
    """Start both clusters and yield their addresses. Raises StartFailed or Unavailable."""
    ours, theirs = COMMON | lines.settings, lines.settings
    if reference == "3.9.2" and AUTHORIZER in theirs:
        theirs = theirs | {AUTHORIZER: ACL_AUTHORIZER}
    started: list[BrokerProcess | Cluster]
    if len(lines.racks) > 1:
        clusters = [
            PykbrokerCluster(folder / "ours", ours, len(lines.racks)),
            KafkaCluster(folder / "theirs", reference, theirs, count=len(lines.racks)),
        ]
        for cluster in clusters:
            for node, rack in zip(cluster.nodes, lines.racks, strict=True):
                node.settings["broker.rack"] = rack
        started = [*clusters]
    else:
        started = [
            PykbrokerProcess(folder / "ours", ours | {"broker.id": "0"}),
            VERSIONS[reference](folder / "theirs", theirs),
        ]
    with contextlib.ExitStack() as stack:
        for each in started:
            stack.callback(each.close)
            each.start()
        yield started[0].bootstrap, started[1].bootstrap


def copy_cluster_defaults(ours: str, theirs: str) -> None:
    """Copy the cluster-wide configs with which Kafka 4 starts to pykbroker. Raises CommandError."""
    with contextlib.closing(ClusterClient.bootstrap(theirs, None)) as cluster:
        found = {each.name: each.value for each in describe_configs(cluster, BROKER, "") if each.is_override}
    if found:
        with contextlib.closing(ClusterClient.bootstrap(ours, None)) as cluster:
            alter_configs(cluster, BROKER, "", found)


def unknown_differences(
    names: Sequence[str], reference: str, known: Sequence[KnownDifference], is_verbose: bool = False
) -> Iterator[Finding]:
    """Run each list on fresh brokers, and yield the unknown differences. Raises StartFailed or Unavailable."""
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        folder = Path(name)
        for side in ("ours", "theirs"):
            (folder / side).mkdir()
        scripts = stack.enter_context(KafkaScripts(reference, folder / "theirs"))
        for each in names:
            lines = read_list(LISTS / f"{each}.txt")
            with (
                tempfile.TemporaryDirectory(dir=folder) as data,
                brokers(lines, reference, Path(data)) as (ours, theirs),
            ):
                copy_cluster_defaults(ours, theirs)
                sides = [Ours(ours, folder / "ours"), Theirs(theirs, folder / "theirs", scripts)]
                for finding in compare_list(lines, sides, is_verbose):
                    entry = next((entry for entry in known if entry.matches(finding, reference)), None)
                    if entry is None:
                        yield finding
                    else:
                        entry.uses += 1


def load_known() -> list[KnownDifference]:
    return [KnownDifference(**row) for row in tomllib.loads(KNOWN.read_text())["known"]]


def list_names() -> list[str]:
    return sorted(path.stem for path in LISTS.glob("*.txt"))


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("lists", nargs="*", metavar="LIST", default=list_names())
    parser.add_argument("--reference", choices=sorted(VERSIONS), default=NEWEST)
    parser.add_argument("--verbose", action="store_true")
    arguments = parser.parse_args()
    known, count = load_known(), 0
    try:
        for finding in unknown_differences(arguments.lists, arguments.reference, known, arguments.verbose):
            count += 1
            print(finding, flush=True)
    except (StartFailed, Unavailable, OSError) as error:
        print(error, file=sys.stderr)
        return 2
    if arguments.lists == list_names():
        for entry in known:
            if not entry.uses and fnmatchcase(arguments.reference, entry.reference):
                print(f"unused in known_lines.toml: {entry.line} ({entry.part})")
    lines = sum(len(read_list(LISTS / f"{name}.txt").lines) for name in arguments.lists)
    print(f"{lines} command lines, {count} unknown differences")
    return int(count > 0)


if __name__ == "__main__":
    sys.exit(main())
