"""The client settings and sizes of sweep.py, and how a seed combines them."""

from __future__ import annotations

import random
from itertools import combinations, product

Case = dict[str, str]
Pair = tuple[tuple[str, str], tuple[str, str]]

VALUES = {
    name: values.split()
    for name, values in {
        "client": "confluent-kafka kafka-python aiokafka java",
        "security": "plaintext tls scram",
        "replicas": "1 3",
        "partitions": "1 10 100 1000",
        "compacted": "no yes",
        "size": "10 100 1000 10000 100000 1000000 5000000",
        "codec": "none gzip snappy lz4 zstd",
        "topic_codec": "producer uncompressed gzip snappy lz4 zstd",
        "delivery": "acks-0 acks-1 acks-all idempotent transactions",
        "sending": "stream one-by-one",
        "batch": "16384 131072 1000000",
        "linger": "0 5 100",
        "in_flight": "1 5",
        "position": "backlog end",
        "group": "none classic consumer share",
        "reading": "plain commits seeks",
        "isolation": "read_uncommitted read_committed",
        "fetch_min": "1 100000 1048576",
        "fetch_wait": "100 500",
        "fetch_partition": "65536 1048576 10485760",
    }.items()
}
GROUPS = {"java": VALUES["group"], "confluent-kafka": ["none", "classic", "consumer"]}
CANDIDATES = 30
ATTEMPTS = 2000  # A pair counts as impossible if this many random cases with it are all invalid.

# These limit a workload to about a second on a fast broker.
MAX_RECORDS = {"java": 300_000, "confluent-kafka": 150_000, "aiokafka": 15_000, "kafka-python": 8_000}
MAX_BYTES, MAX_GZIP_BYTES, MAX_ONE_BY_ONE, MAX_SHARED = 50_000_000, 15_000_000, 400, 50_000
MAX_WAITED_MS = 2000


def is_valid(case: Case) -> bool:
    """Return whether the client supports this combination."""
    return (
        case["group"] in GROUPS.get(case["client"], ("none", "classic"))
        and (case["client"] != "aiokafka" or case["in_flight"] == "1")
        and (case["group"] != "share" or case["isolation"] == "read_uncommitted")
        and (case["reading"] != "seeks" or (case["group"], case["position"]) == ("none", "backlog"))
    )


def pairs_of(case: Case) -> set[Pair]:
    return set(combinations(case.items(), 2))


def random_case(rng: random.Random, given: Case) -> Case | None:
    for _ in range(ATTEMPTS):
        case = {name: given.get(name) or rng.choice(values) for name, values in VALUES.items()}
        if is_valid(case):
            return case
    return None


def draw(seed: int, count: int) -> list[Case]:
    """Return at least `count` cases, in which each possible pair of values occurs."""
    rng = random.Random(seed)
    columns = [[(name, value) for value in values] for name, values in VALUES.items()]
    missing = {pair for first, second in combinations(columns, 2) for pair in product(first, second)}
    cases: list[Case] = []
    while missing or len(cases) < count:
        wanted = rng.choice(sorted(missing)) if missing else ()
        if random_case(rng, dict(wanted)) is None:
            missing.discard(wanted)
            continue
        candidates = filter(None, (random_case(rng, dict(wanted)) for _ in range(CANDIDATES)))
        cases.append(max(candidates, key=lambda each: len(pairs_of(each) & missing)))
        missing -= pairs_of(cases[-1])
    return cases


def max_fetch_bytes(case: Case) -> int:
    return int(case["partitions"]) * max(int(case["fetch_partition"]), int(case["size"]))


def record_count(case: Case) -> int:
    max_bytes = MAX_GZIP_BYTES if "gzip" in (case["codec"], case["topic_codec"]) else MAX_BYTES
    max_records = MAX_ONE_BY_ONE if case["sending"] == "one-by-one" else MAX_RECORDS[case["client"]]
    if case["group"] == "share":
        max_records = min(max_records, MAX_SHARED)
    elif (fetch_bytes := max_fetch_bytes(case)) < int(case["fetch_min"]):  # Every fetch waits, on any broker.
        max_bytes = min(max_bytes, fetch_bytes * MAX_WAITED_MS // int(case["fetch_wait"]))
    return min(max_records, max_bytes // int(case["size"]))


def format_case(case: Case) -> str:
    """Return the values that differ from each setting's first one."""
    changed = [f"{name}={value}" for name, value in case.items() if value != VALUES[name][0]]
    return ",".join(changed) or f"client={case['client']}"


def parse_case(text: str) -> Case:
    """Parse the result of `format_case`, or raise ValueError."""
    given = dict(each.partition("=")[::2] for each in text.split(","))
    case = {name: values[0] for name, values in VALUES.items()} | given
    if any(value not in VALUES.get(name, ()) for name, value in case.items()) or not is_valid(case):
        raise ValueError(text)
    return case
