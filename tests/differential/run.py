"""Ask two brokers the same and list where their answers differ.

    python -m tests.differential.run --corpus [NAME ...]         recorded traffic of real clients
    python -m tests.differential.run --generated 2000 --seed 7   random requests, the same again for the same seed
    ... --reference 3.9.2                       the line with ZooKeeper
    ... --left HOST:PORT --right HOST:PORT      brokers that run already; left is judged by right
    ... --json FILE                             all differences, the known ones too

Unless said otherwise, left is a fresh pykbroker and right a fresh Apache Kafka.
Exit code 0: known differences only; 1: others; 2: wrong usage, or a broker that could not be started.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import random
import secrets
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.harness.process import ExternalBroker, PykbrokerProcess, StartFailed
from pykbroker_conformance.reference.kafka import COMMON, NEWEST, RECEIVER, VERSIONS, ApacheKafka
from pykbroker_conformance.reference.observable import ACL_AUTHORIZER
from tests.differential import report
from tests.differential.corpus import SETTINGS, Recording, load_all
from tests.differential.fields import Request, has_error, parse_request
from tests.differential.findings import Finding, Known, findings, load_known, slipped
from tests.differential.generated import TWICE, Generated
from tests.differential.replay import USERS, Connections, Outcome, Side, ask, play, warm_up
from tests.differential.translation import Translation

Served = dict[int, tuple[int, int]]
Broker = PykbrokerProcess | ApacheKafka | ExternalBroker

OURS = {**COMMON, **SETTINGS, "broker.id": "0"}  # what makes one pykbroker like the reference's one node
LOGINS = "SASL_PLAINTEXT"  # the protocol of the listener where the users of random requests log in
PASSWORDS = " ".join(f'user_{name}="{name}"' for name in USERS.values())
ADMINISTERED = {  # random requests may do all, make rules for others, and speak for users that have tokens
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "sasl.enabled.mechanisms": "PLAIN",
    f"listener.name.{LOGINS.lower()}.plain.sasl.jaas.config": (
        f"org.apache.kafka.common.security.plain.PlainLoginModule required {PASSWORDS};"
    ),
    "delegation.token.secret.key": "differential",
    "metric.reporters": RECEIVER,
}
TAKES_METRICS = {"pykbroker.metrics.listen": "127.0.0.1:0"}  # of clients
ANNOUNCED_ONLY = {  # the first version that is served of what is announced from an earlier one on
    # Produce for old librdkafka: below 3 the connection is closed
    **{version: {0: 3} for version in VERSIONS if version.startswith("4.")},
    # ConsumerGroupHeartbeat and ConsumerGroupDescribe, which ZooKeeper's line knows, and refuses
    "3.9.2": {68: 1, 69: 1},
}
ONCE = {
    "3.9.2": {"DeleteTopics"}
}  # names each topic once: this line deletes one that is named twice, and goes on
BETWEEN_BROKERS = {4, 5, 6, 7, 56, 58, 67}  # they would change what the broker believes of its cluster
APPENDS = {0, 27}  # Produce, WriteTxnMarkers
ROUND = 60  # random requests


@dataclass
class Pair:
    """The two brokers of a run. Addresses; what both announce; how differences are judged. logins: where users log
    in. log_dirs: folders of the left broker, each with the one that the right broker has in its place."""

    left: str
    right: str
    reference: str
    known: list[Known]
    logins: tuple[str, str] = ("", "")
    log_dirs: tuple[tuple[str, str], ...] = ()

    def __post_init__(self) -> None:
        self.served = both_serve(self.left, self.right)
        for key, first in ANNOUNCED_ONLY.get(self.reference, {}).items():
            low, high = self.served.get(key, (0, -1))
            if first <= high:
                self.served[key] = (max(first, low), high)
            else:
                self.served.pop(key, None)
        start = secrets.randbelow(0xFFFF)
        self._markers = (b"diff%04x" % ((start + number) % 0xFFFF + 1) for number in itertools.count())
        self._translation = Translation()
        for ours, theirs in self.log_dirs:
            self._translation.learn({"log_dir": ours}, {"log_dir": theirs})
        self.asked = 0

    @contextlib.contextmanager
    def sides(self) -> Iterator[tuple[Side, Side]]:
        """Fresh connections and fresh names, the same for both."""
        marker = next(self._markers)
        logins = self.logins
        with (
            Connections(self.left, logins=logins[0]) as left,
            Connections(self.right, logins=logins[1]) as right,
        ):
            ours, theirs = Side(left, marker), Side(right, marker)
            theirs.translation.go_on_from(self._translation)
            yield ours, theirs
            self._translation = theirs.translation

    def judge_recording(
        self, recording: Recording, ours: list[Outcome | None], theirs: list[Outcome | None]
    ) -> list[Finding]:
        """Exchange by exchange; what one side was not asked is left out."""
        found: list[Finding] = []
        for line, exchange in enumerate(recording.exchanges, 2):
            one, other = ours[line - 2], theirs[line - 2]
            if one is not None and other is not None:
                request = parse_request(exchange.request)
                found += self.judge(request, one, other, f"{recording.name}.jsonl:{line}")
        return found

    def judge(self, request: Request, ours: Outcome, theirs: Outcome, source: str) -> list[Finding]:
        self.asked += 1
        return findings(request, ours, theirs, source, self.reference, self.known)


def paired(left: Broker, right: Broker, reference: str) -> Pair:
    logins = left.listeners.get(LOGINS, ""), right.listeners.get(LOGINS, "")
    log_dirs = tuple(zip(log_dirs_of(left), log_dirs_of(right), strict=False))
    return Pair(left.bootstrap, right.bootstrap, reference, load_known(), logins, log_dirs)


def log_dirs_of(broker: Broker) -> list[str]:
    """Those that it was given."""
    settings = {} if isinstance(broker, ExternalBroker) else broker.settings
    return settings["log.dirs"].split(",") if "log.dirs" in settings else []


def both_serve(left: str, right: str) -> Served:
    """{key: (lowest, highest)} of what both announce."""
    ours, theirs = rawwire.api_versions(left), rawwire.api_versions(right)
    both = {
        key: (max(ours[key][0], theirs[key][0]), min(ours[key][1], theirs[key][1]))
        for key in (ours.keys() & theirs.keys()) - BETWEEN_BROKERS
    }
    return {key: both[key] for key in sorted(both) if both[key][0] <= both[key][1]}


def corpus(pair: Pair, recordings: Iterable[Recording]) -> Iterator[list[Finding]]:
    """The findings of each recording, played to one broker after the other."""
    for recording in recordings:
        with pair.sides() as (left, right):
            ours = play(recording, left, pair.served)
            theirs = play(recording, right, pair.served)
        yield pair.judge_recording(recording, ours, theirs)


def generated(pair: Pair, count: int, seed: int) -> Iterator[list[Finding]]:
    """The findings of each round of random requests, asked of both brokers in turn."""
    twice = TWICE - ONCE.get(pair.reference, set())
    for number in range(0, count, ROUND):
        made = Generated(seed, number // ROUND, pair.served, twice)
        found: list[Finding] = []
        with pair.sides() as (left, right):
            for step, request in enumerate(made.requests(min(ROUND, count - number))):
                connection = made.connection(request)
                ours = ask(left, connection, request)
                theirs = ask(right, connection, request, like=ours)
                source = f"--generated --seed {seed}: round {number // ROUND}, step {step}"
                found += pair.judge(request, ours, theirs, source)
                if request.key in APPENDS and has_error(ours, {0}) != has_error(theirs, {0}):
                    break  # what one has appended, the other has not
                if not slipped(theirs):
                    made.feed(request, ours)
        yield found


def mark_first(found: list[Finding]) -> list[Finding]:
    """What differed first in a recording or round without being known: the rest may follow from it."""
    unknown = [finding for finding in found if finding.known is None]
    for finding in unknown:
        finding.first = finding.source == unknown[0].source
    return found


@contextlib.contextmanager
def brokers(arguments: argparse.Namespace, is_administered: bool = False) -> Iterator[tuple[Broker, Broker]]:
    """Left and right, started where no address was given. is_administered: with an authorizer, users and two log dirs.

    Raises: StartFailed, Unavailable, OSError.
    """
    with contextlib.ExitStack() as stack:
        more = ADMINISTERED if is_administered else {}
        ours, theirs = {**OURS, **more, **(TAKES_METRICS if is_administered else {})}, {**SETTINGS, **more}
        if arguments.reference == "3.9.2" and "authorizer.class.name" in theirs:
            theirs["authorizer.class.name"] = ACL_AUTHORIZER
        left = ExternalBroker(arguments.left) if arguments.left else PykbrokerProcess(settings=ours)
        right = (
            ExternalBroker(arguments.right)
            if arguments.right
            else VERSIONS[arguments.reference](settings=theirs)
        )
        for broker in (left, right):
            if is_administered and not isinstance(broker, ExternalBroker):
                broker.protocols = (LOGINS,)
                broker.settings["log.dirs"] = f"{broker.data_dir},{broker.work_dir / 'second'}"
            stack.callback(broker.close)
            broker.start()
            warm_up(broker.bootstrap)
        yield left, right


def options() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    what = parser.add_mutually_exclusive_group(required=True)
    what.add_argument("--corpus", nargs="*", metavar="NAME", help="recordings; all unless named")
    what.add_argument("--generated", type=int, metavar="N", help="random requests")
    parser.add_argument(
        "--seed", type=int, help="of the random requests; one is chosen and printed unless given"
    )
    parser.add_argument("--reference", choices=sorted(VERSIONS), default=NEWEST)
    parser.add_argument("--left", metavar="HOST:PORT")
    parser.add_argument("--right", metavar="HOST:PORT")
    parser.add_argument("--json", type=Path, metavar="FILE")
    return parser


def main() -> int:
    arguments = options().parse_args()
    found: list[Finding] = []
    try:
        with brokers(arguments, is_administered=bool(arguments.generated)) as (left, right):
            pair = paired(left, right, arguments.reference)
            if arguments.generated is None:
                names = arguments.corpus
                rounds = corpus(pair, [row for row in load_all() if not names or row.name in names])
            else:
                seed = random.randrange(10_000) if arguments.seed is None else arguments.seed
                rounds = generated(pair, arguments.generated, seed)
            for part in rounds:
                found += mark_first(part)
    except (StartFailed, Unavailable, OSError) as error:
        print(error, file=sys.stderr)
        return 2
    unknown = [finding for finding in found if finding.known is None]
    counts = {"requests": pair.asked, "unknown": len(unknown), "known": len(found) - len(unknown)}
    if arguments.json:
        arguments.json.write_text(report.as_json(found, counts))
    print(report.text(found), end="")
    for entry in (entry for entry in pair.known if entry.is_for(arguments.reference) and not entry.uses):
        print(f"not needed in this run: {entry.api} {entry.where} ({entry.difference or entry.reason})")
    print(f"{pair.asked} requests, {len(unknown)} differences, {counts['known']} known ones")
    return 1 if unknown else 0


if __name__ == "__main__":
    sys.exit(main())
