"""Run the same command lines with Kafka's scripts and with those in place of them, and list what differs.

    python -m tests.differential.command_lines [LIST ...]      of lines/; all unless named
    ... --reference 3.9.2                                              the line before
    ... --verbose                                                      also what does not differ

Kafka's scripts ask an Apache Kafka, ours a pykbroker, each in a folder of its own. What they print, their exit codes,
and what is in the clusters afterwards are compared. A list has command lines as people write them:

    # A comment. Behind `brokers` stand their racks, behind `set` a setting of all brokers.
    #! brokers a a b
    #! set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    echo '{"topics": [{"topic": "orders"}]}' > topics.json
    kafka-topics.sh --create --topic orders --bootstrap-server localhost:9092
    echo y | bin/kafka-acls.sh --remove ... | grep -c orders

The address localhost:9092 becomes that of the broker. What is around a script is run by sh. known_lines.toml has the
differences that are meant.
Exit code 0: known differences only; 1: others; 2: wrong usage, or a broker that could not be started.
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
from pykbroker.client.cluster import Cluster as Asked
from pykbroker.client.config_requests import BROKER, alter_configs, describe_configs
from pykbroker.client.errors import CommandError
from pykbroker_conformance.harness.cluster import Cluster, PykbrokerCluster
from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.harness.process import BrokerProcess, PykbrokerProcess, StartFailed
from pykbroker_conformance.reference.cluster import KafkaCluster
from pykbroker_conformance.reference.kafka import COMMON, NEWEST, VERSIONS
from pykbroker_conformance.reference.observable import ACL_AUTHORIZER
from pykbroker_conformance.reference.scripts import CLASSES, KafkaScripts, ScriptResult
from tests.differential.cluster_state import state_of

LISTS = Path(__file__).with_name("lines")
KNOWN = Path(__file__).with_name("known_lines.toml")
AUTHORIZER = "authorizer.class.name"
SCRIPT = re.compile(r"(?:\S*/)?(kafka-[a-z-]+)(?:\.sh)?")
ADDRESS = "localhost:9092"
PIPES = re.compile(r"""((?:[^|>'"\\]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")+)(\||>|$)""", re.DOTALL)
"""The parts of a line, each with what stands behind it."""

VARYING = re.compile(
    r"(?<=TopicId: )[\w-]{22}|(?<=Cluster ID: )[\w-]{22}|(?<=ClusterId: )[\w-]{22}|(?<=client-metrics )[\w-]{22}(?=:)"
    r"|(?<=127.0.0.1[: ])\d+|\b\d{13,16}\b|(?<=Exception: ).+"
    r"|\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b"
)
DATA = re.compile(r"FOLDER/[^\",]*/(data/log|data)\b")
SETTINGS_IN_LINE = re.compile(r"(?<=Configs: ).+|(?<= are )\S+=.+")
IN_ORDER = "kafka-console-consumer"
"""Others print what comes out of a hash table."""

ONLY_LOOKS = re.compile(r" (--list|--describe|describe|--version)( |$)")
FAILURE = re.compile(r"Error|Could not|Can not|Caused by|\.\.\. \d+ more|\S*Exception|at |\S+-\d+: ")
SETTLES_S = 5.0
"""Brokers of Kafka hear a little later of what its controller has written."""


@dataclass(slots=True)
class Known:
    """An entry of known_lines.toml: patterns of fnmatch, in which brackets stand for themselves."""

    line: str
    part: str
    reason: str
    ours: str = "*"
    theirs: str = "*"
    reference: str = "*"
    uses: int = 0

    def fits(self, finding: Finding, reference: str) -> bool:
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
    """part: "output", "exit code" or "cluster"."""

    line: str
    part: str
    ours: str
    theirs: str
    source: str

    def __str__(self) -> str:
        """Each side's own lines alone, where there are many."""
        ours, theirs = self.ours.splitlines(), self.theirs.splitlines()
        only = [line for line in ours if line not in theirs], [line for line in theirs if line not in ours]
        told = [f"    {self.part}: {side}" for side in ("ours", "theirs")]
        rows = [
            "\n           ".join([head, *(lines or ["(the same lines in another order, or none)"])])
            for head, lines in zip(told, only, strict=True)
        ]
        return "\n".join([f"{self.source}  {self.line}", *rows])


@dataclass(slots=True)
class List:
    """lines: with their numbers. racks: of the brokers."""

    name: str
    lines: list[tuple[int, str]] = field(default_factory=list)
    racks: list[str] = field(default_factory=list)
    settings: dict[str, str] = field(default_factory=dict)


def read_list(path: Path) -> List:
    found = List(path.stem)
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
    """One of the two tools with its cluster. folder: where its scripts run."""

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
    """Each command in a process that has imported them already."""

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
        said = []
        for file in self._files:
            file.seek(0)
            said.append(file.read().decode(errors="replace"))
            file.close()
        return ScriptResult(os.waitstatus_to_exitcode(status), said[1], said[2])


@dataclass
class Theirs(Side):
    scripts: KafkaScripts

    def begin(self, script: str, words: Sequence[str], stdin: bytes) -> None:
        self.scripts.begin(script, words, stdin)

    def end(self) -> ScriptResult:
        return self.scripts.end()


def taken_apart(line: str) -> tuple[str, str, list[str], str]:
    """What is before a script, its name, its words, and what is behind it; without a script all is before it."""
    start = 0
    for part in PIPES.finditer(line):
        found = SCRIPT.match(part[1].strip().partition(" ")[0])
        if found and found[1] in CLASSES:
            behind = line[part.start(2) :].strip()
            words = shlex.split(part[1])[1:]
            return line[:start].rstrip(" |"), found[1], words, behind.removeprefix("|")
        start = part.end()
    return line, "", [], ""


def run(line: str, sides: Sequence[Side]) -> list[ScriptResult]:
    """On both at once."""
    before, script, words, behind = taken_apart(line)
    given = [side.shell(before).encode() if before else b"" for side in sides]
    if not script:
        return [ScriptResult(0, "", "")] * len(sides)
    for side, stdin in zip(sides, given, strict=True):
        side.begin(script, [word.replace(ADDRESS, side.bootstrap) for word in words], stdin)
    found = []
    for side in sides:
        done = side.end()
        if behind:
            command = f"cat {behind}" if behind.startswith(">") else behind
            done = done._replace(out=side.shell(command, done.out.encode()))
        found.append(done)
    return found


def comparable(text: str, side: Side) -> str:
    """Without what differs in each run, with one blank for the width of a column, and settings in their order."""
    text = DATA.sub("DATA", text.replace(str(side.folder.parent), "FOLDER"))
    for address in side.bootstrap.split(","):
        text = text.replace(address, ADDRESS)
    lines = (VARYING.sub("ID", " ".join(line.split())) for line in text.splitlines())
    return "\n".join(SETTINGS_IN_LINE.sub(in_order, line) for line in lines if line)


def in_order(settings: re.Match[str]) -> str:
    """Kafka has them out of a hash table."""
    return ",".join(sorted(map(str.strip, settings[0].split(","))))


def before_its_failure(done: ScriptResult, text: str) -> str:
    """What is told of a failure is in each tool's own words."""
    if not done.code:
        return text
    return "\n".join(line for line in text.splitlines() if not FAILURE.match(line))


def state_if_ready(bootstrap: str) -> list[str]:
    """A partition may have no leader yet, or a topic may just be deleted."""
    try:
        return state_of(bootstrap)
    except CommandError as error:
        return [str(error)]


def states_of(sides: Sequence[Side], before: Sequence[set[str]] = (set(), set())) -> list[set[str]]:
    """What is only here, and only there, once both clusters have settled. before: the same of the last time."""
    deadline = time.monotonic() + SETTLES_S
    while True:
        ours, theirs = (
            {comparable(line, side) for line in state_if_ready(side.bootstrap.partition(",")[0])}
            for side in sides
        )
        only = [ours - theirs, theirs - ours]
        if (only[0] <= before[0] and only[1] <= before[1]) or time.monotonic() > deadline:
            return only
        time.sleep(0.05)


def compared(lines: List, sides: Sequence[Side], is_verbose: bool) -> Iterator[Finding]:
    """What was different before is not told again."""
    before = states_of(sides)
    for number, line in lines.lines:
        source = f"{lines.name}.txt:{number}"
        ours, theirs = run(line, sides)
        if is_verbose:
            print(f"--- {source} {line}\n{ours}\n{theirs}", flush=True)
        outputs = [
            before_its_failure(done, comparable(done.out, side))
            for done, side in zip((ours, theirs), sides, strict=True)
        ]
        if IN_ORDER not in line:
            outputs = ["\n".join(sorted(output.splitlines())) for output in outputs]
        if outputs[0] != outputs[1]:
            yield Finding(line, "output", outputs[0], outputs[1], source)
        if ours.code != theirs.code:
            said = [f"{done.code} {done.err.strip()[:200]}" for done in (ours, theirs)]
            yield Finding(line, "exit code", said[0], said[1], source)
        if ONLY_LOOKS.search(line):
            continue  # the next line that may change something would show it
        states = states_of(sides, before)
        fresh = [sorted(now - then) for now, then in zip(states, before, strict=True)]
        if any(fresh):
            yield Finding(line, "cluster", "\n".join(fresh[0]), "\n".join(fresh[1]), source)
        before = states


@contextlib.contextmanager
def brokers(lines: List, reference: str, folder: Path) -> Iterator[tuple[str, str]]:
    """The addresses of ours and of theirs. Raises: StartFailed, Unavailable."""
    ours, theirs = COMMON | lines.settings, lines.settings
    if reference == "3.9.2" and AUTHORIZER in theirs:
        theirs = theirs | {AUTHORIZER: ACL_AUTHORIZER}
    both: list[BrokerProcess | Cluster]
    if len(lines.racks) > 1:
        clusters = [
            PykbrokerCluster(folder / "ours", ours, len(lines.racks)),
            KafkaCluster(folder / "theirs", reference, theirs, count=len(lines.racks)),
        ]
        for cluster in clusters:
            for node, rack in zip(cluster.nodes, lines.racks, strict=True):
                node.settings["broker.rack"] = rack  # type: ignore[attr-defined]
        both = [*clusters]
    else:
        both = [
            PykbrokerProcess(folder / "ours", ours | {"broker.id": "0"}),
            VERSIONS[reference](folder / "theirs", theirs),
        ]
    with contextlib.ExitStack() as stack:
        for each in both:
            stack.callback(each.close)
            each.start()
        yield both[0].bootstrap, both[1].bootstrap


def take_over_defaults(ours: str, theirs: str) -> None:
    """Kafka 4 is born with a setting for all brokers. Raises: Failed."""
    with contextlib.closing(Asked.bootstrap(theirs, None)) as cluster:
        found = {each.name: each.value for each in describe_configs(cluster, BROKER, "") if each.is_override}
    if found:
        with contextlib.closing(Asked.bootstrap(ours, None)) as cluster:
            alter_configs(cluster, BROKER, "", found)


def unknown(
    names: Sequence[str], reference: str, known: Sequence[Known], is_verbose: bool = False
) -> Iterator[Finding]:
    """What differs in these lists, each on fresh brokers, and fits no entry. Raises: StartFailed, Unavailable."""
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
                take_over_defaults(ours, theirs)
                sides = [Ours(ours, folder / "ours"), Theirs(theirs, folder / "theirs", scripts)]
                for finding in compared(lines, sides, is_verbose):
                    entry = next((entry for entry in known if entry.fits(finding, reference)), None)
                    if entry is None:
                        yield finding
                    else:
                        entry.uses += 1


def load_known() -> list[Known]:
    return [Known(**row) for row in tomllib.loads(KNOWN.read_text())["known"]]


def names_of_lists() -> list[str]:
    return sorted(path.stem for path in LISTS.glob("*.txt"))


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("lists", nargs="*", metavar="LIST", default=names_of_lists())
    parser.add_argument("--reference", choices=sorted(VERSIONS), default=NEWEST)
    parser.add_argument("--verbose", action="store_true")
    arguments = parser.parse_args()
    known, count = load_known(), 0
    try:
        for finding in unknown(arguments.lists, arguments.reference, known, arguments.verbose):
            count += 1
            print(finding, flush=True)
    except (StartFailed, Unavailable, OSError) as error:
        print(error, file=sys.stderr)
        return 2
    if arguments.lists == names_of_lists():
        for entry in known:
            if not entry.uses and fnmatchcase(arguments.reference, entry.reference):
                print(f"not needed in known_lines.toml: {entry.line} ({entry.part})")
    lines = sum(len(read_list(LISTS / f"{name}.txt").lines) for name in arguments.lists)
    print(f"{lines} command lines, {count} unknown differences")
    return int(count > 0)


if __name__ == "__main__":
    sys.exit(main())
