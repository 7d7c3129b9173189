"""Print the result of every scenario as Markdown, from the JSON reports of two runs:

pytest compat-tests/clients --clients all --reference --report-json kafka.json
pytest compat-tests/clients --clients all --report-json pykbroker.json
python compat-tests/clients/table.py --kafka kafka.json --ours pykbroker.json
"""

from __future__ import annotations

import argparse
import importlib.metadata
import json
import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pykbroker_conformance.clients import drivers
from pykbroker_conformance.clients.drivers.program import close_all
from pykbroker_conformance.frame.report.results import (
    CANNOT_RESTART,
    FAIL,
    NOT_RUN,
    PASS,
    UNSUPPORTED,
    label,
)
from pykbroker_conformance.frame.report.results import CLIENT_CANNOT as CANNOT
from pykbroker_conformance.frame.tools import TOOLS

UNUSED_ADDRESS = "127.0.0.1:1"
NO_DRIVER = ("test_old_clients.py", "test_kcat.py")
HEAD = """# Client compatibility

Ten client libraries ran the scenarios in compat-tests/clients against Apache Kafka 4.3.1 and pykbroker.
The results date from {date}.
`python compat-tests/clients/table.py --help` shows how to reproduce them.

## Results by client library

- **yes**: every test of the scenario passed.
- **part**: the tests passed, but the library lacks some variants, such as a codec or an assignor.
- **-**: the library lacks a feature that the scenario needs.
- **A number** counts failed tests. Where the brokers differ, a cell shows Apache Kafka / pykbroker.
"""

TOOLS_HEAD = """
## Web consoles, exporters and command-line tools

The conformance suite sends these tools' requests in the versions that they use, and pykbroker, Apache Kafka 4.4.0 and 3.9.2
pass all those cases. The requests were recorded by calling each tool's client library as the tool does; the tools
themselves were not run. To test another broker, run `pykbroker conformance HOST:PORT --only tools`.

| tool | client library | depends on |
|---|---|---|"""

TITLES = {
    "topic lifecycle": "create and delete topics",
    "topics that are refused": "invalid topics",
    "more partitions": "add partitions",
    "topic settings": "topic configs",
    "broker settings and cluster": "describe brokers",
    "settings of nothing": "configs of unknown topics",
    "deleted records": "delete records",
    "group lifecycle": "describe and delete groups",
    "clients read records of other clients": "cross-client reads",
    "members come and go": "rebalances",
    "records flow while members join": "rebalances under load",
    "a group resumes where it committed": "resume from committed offsets",
    "commits without membership": "commits without a group member",
    "a static member returns": "static membership",
    "a group reads new partitions": "consume new partitions",
    "every codec with every acks": "compression and acks",
    "keys headers and nulls": "keys, headers and null values",
    "create time is kept": "CreateTime",
    "log append time is the brokers": "LogAppendTime",
    "offsets for times": "offsets by timestamp",
    "a big message": "large messages",
    "too big a message is refused": "rejection of oversized messages",
    "keys choose partitions alike": "partitioning by key",
    "topic is auto created": "topic auto-creation",
    "reading from the middle and at the end": "seeking",
    "several fetches for much data": "reads that take several fetches",
    "data survives a restart": "data after a broker restart",
    "idempotent producer survives a restart": "idempotence across a restart",
    "group survives a restart": "groups across a restart",
    "commit and abort": "commit and abort transactions",
    "an open transaction holds readers back": "read_committed isolation",
    "several partitions at once": "multi-partition transactions",
    "offsets go with the records": "transactional offset commits",
    "a second producer fences the first": "producer fencing",
}
"""Row titles for the scenarios whose test names, which are stable IDs, do not name the feature."""


class Scenario(dict[str, Counter[str]]):
    """The verdict counts of each client."""

    def __missing__(self, client: str) -> Counter[str]:
        self[client] = Counter()
        return self[client]


def client_of(check: str, names: list[str]) -> str | None:
    """Return the library that a check's parameters name."""
    parameters = check.partition("[")[2].rstrip("]")
    return next((name for name in names if re.search(rf"(^|-){name}(-|$)", parameters)), None)


def scenarios(report: dict[str, Any], names: list[str]) -> dict[str, Scenario]:
    found: dict[str, Scenario] = defaultdict(Scenario)
    for check in report["checks"]:
        path, _, test = check["id"].partition("::")
        client = client_of(test, names)
        if "/clients/" in path and not path.endswith(NO_DRIVER) and client is not None:
            verdict = NOT_RUN if check["reason"] == CANNOT_RESTART else check["verdict"]
            found[test.partition("[")[0]][client][verdict] += 1
    return found


def cell(verdicts: Counter[str]) -> str:
    if verdicts[FAIL]:
        return str(verdicts[FAIL])
    if verdicts[PASS]:
        return "part" if verdicts[CANNOT] else "yes"
    if not verdicts:
        return label(NOT_RUN)
    return next((label(verdict) for verdict in (UNSUPPORTED, NOT_RUN) if verdicts[verdict]), "-")


def both(kafka: Counter[str], ours: Counter[str]) -> str:
    first, second = cell(kafka), cell(ours)
    return first if first == second else f"{first} / {second}"


def version(name: str) -> str:
    if name not in drivers.PROGRAMS:
        return importlib.metadata.version(name)
    driver = drivers.make(name, UNUSED_ADDRESS)
    driver.close()
    return str(driver.version)  # type: ignore[attr-defined]


def results(kafka: dict[str, Scenario], ours: dict[str, Scenario], names: list[str]) -> Iterator[str]:
    """Yield the table, and then a sentence with the scenarios that every library passes."""
    yield f"| scenario | {' | '.join(f'{name} {version(name)}' for name in names)} |"
    yield "|---" * (len(names) + 1) + "|"
    all_pass = []
    for test in sorted(kafka.keys() | ours.keys(), key=list(kafka).index):
        title = test.removeprefix("test_").replace("_", " ")
        title = TITLES.get(title, title)
        cells = [both(kafka[test][name], ours[test][name]) for name in names]
        if set(cells) == {"yes"}:
            all_pass.append(title)
        else:
            yield f"| {title} | {' | '.join(cells)} |"
    yield f"\nEvery library also passes these scenarios on both brokers: {'; '.join(all_pass)}."


def reasons(report: dict[str, Any], names: list[str]) -> Iterator[str]:
    """Yield each library's limitations, without repeating its name."""
    found: dict[str, set[str]] = defaultdict(set)
    for check in report["checks"]:
        client = client_of(check["id"], names)
        if client is not None and check["verdict"] == CANNOT and check["reason"] != CANNOT_RESTART:
            found[client].add(re.sub(rf"(?i)^@?{client}\S* ", "", check["reason"]))
    for client in names:
        if found[client]:
            yield f"- **{client}** {'; '.join(sorted(found[client]))}."


def tools() -> Iterator[str]:
    yield TOOLS_HEAD
    yield from (f"| {tool.name} | {tool.client_library} | {tool.needs} |" for tool in TOOLS)


def merged(files: list[Path]) -> dict[str, Any]:
    """Merge reports. If several contain a check, the last one counts."""
    reports = [json.loads(path.read_text()) for path in files]
    checks = {check["id"]: check for report in reports for check in report["checks"]}
    return {**reports[-1], "checks": list(checks.values())}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--kafka", nargs="+", type=Path, required=True, metavar="REPORT")
    parser.add_argument("--ours", nargs="+", type=Path, required=True, metavar="REPORT")
    arguments = parser.parse_args()
    kafka, ours = merged(arguments.kafka), merged(arguments.ours)
    names = list(drivers.select_drivers("all"))
    first, second = scenarios(kafka, names), scenarios(ours, names)
    print(HEAD.format(date=ours["date"][:10]))
    print("\n".join(results(first, second, names)))
    print("\n## Limitations of the libraries\n")
    print("\n".join(reasons(ours, names)))
    print("\n".join(tools()))
    close_all()


if __name__ == "__main__":
    main()
