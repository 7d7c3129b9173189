"""The plan of a simulation run: the clients, faults and settings that a seed selects.

Each fault has its own random seed, so removing one fault does not change the others. runs.py relies on this to
shrink a failing plan.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from tests.programs.simulation.small_limits import LIMITS

LEADER, FOLLOWER, CONTROLLER = "the leader", "a follower", "the controller"
COORDINATOR, ANY_BROKER = "a coordinator", "any broker"
ROLES = (LEADER, FOLLOWER, CONTROLLER, COORDINATOR, ANY_BROKER)
MAX_FAULTS = 3
CHECK_RATE = 1.0  # of the durability checks (sampling.py)
SETTINGS: dict[str, dict[str, str]] = {
    "small segments": {
        "log.segment.bytes": "1000",
        "offsets.topic.segment.bytes": "3000",
        "transaction.state.log.segment.bytes": "1000",
        "log.cleaner.backoff.ms": "1000",
        "log.cleaner.min.cleanable.ratio": "0.01",
        "pykbroker.log.scan.interval.ms": "10000",
    },
    "flush every record": {"log.flush.interval.messages": "1"},
    "short retention": {"log.retention.ms": "1800000"},
    "frequent producer expiration": {"producer.id.expiration.check.interval.ms": "1000"},
    "short replica lag": {"replica.lag.time.max.ms": "2000"},
    "frequent leader balancing": {"leader.imbalance.check.interval.seconds": "2"},
    "no crash detection": {"pykbroker.crash.detection.enable": "false"},
}
"""Each plan has some of these groups of settings. Most make rare events in a log's life happen within a minute."""
COMMON = (
    "kill",
    "kill two",
    "crash",
    "stop",
    "pause",
    "partition",
    "isolate",
    "reset connections",
    "firewall",
    "slow network",
    "slow disk",
    "kill all",
    "kill leaders",
    "power cut",
)
"""The faults that are frequent in production. Most bugs need one of them."""
FOR_VOTERS = frozenset(
    (
        "kill",
        "kill leaders",
        "crash",
        "power cut",
        "stop",
        "stop all",
        "rolling restart",
        "partition",
        "isolate",
        "reset connections",
        "firewall",
        "stall connections",
        "delay requests",
        "slow network",
        "slow disk",
        "slow lookups",
        "failing lookups",
        "stale address",
        "heal",
        "pause",
        "pause all",
        "full disk",
        "no file descriptors",
        "failing disk",
        "lost disk",
    )
)
"""The faults that apply to a cluster whose brokers form the metadata quorum.

The others start one broker without a majority, restore a disk, or need a separate metadata store.
"""
DESTRUCTIVE = frozenset(
    (
        "lost disk",
        "restored disk",
        "kill all, lost disk",
        "kill all, lost log",
        "store restored",
        "store restored, one broker down",
        "store restored while running",
        "machine restored",
        "corrupt segment",
        "failed fsync",
        "lost log directory",
    )
)
"""The faults that can destroy the only flushed copy of a committed record, which a later power cut would then lose."""
USES_QUORUM = 0.5  # the probability of a quorum, if all faults of the plan allow one
STALL = "stall connections"  # It overlaps with later faults, which then meet the delayed requests.
DELAY = "delay requests"  # Its faults are short, and shrink an ISR only if replica.lag.time.max.ms is low.
DELAYED_CLIENT = "copiers"  # Its transactions cause most kinds of inter-broker requests.
# One of these is added as fault 0, and overlaps with the next fault.
DISK_ERRORS = ("no file descriptors", "failing disk")
FILLED_DISKS = "filled disks"
FILE_FAULTS = (
    "damaged indexes",
    "corrupt segment",
    "failed fsync",
    "unmounted log directory",
    "lost log directory",
    "duplicated log",
    FILLED_DISKS,
)
QUIET_CLIENT = "quiet_topic"  # It sends so few requests that it can join any plan.
MOVING_CLIENT = "moves"  # Most of its work follows the faults, so it can too.
STALE_BROKER = "stale broker alone"
STORAGE_CLIENTS = ("interleaved", "record_formats", "log_moves", "unclean_elections")
MOVED_CLIENT = "compacted_table"  # Its log has the most background work.
TWO_LOG_DIRS = {"log.dirs": "/data/log,/data/log2"}
SHORT_TRANSACTIONAL_IDS = {
    "transactional.id.expiration.ms": "3000",
    "transaction.remove.expired.transaction.cleanup.interval.ms": "1000",
}
LINK_FAULTS = ("partition", "firewall")  # They can separate two brokers that both keep their sessions.
# Probabilities.
STRESSES_STORAGE, HAS_FILE_FAULT, HAS_SMALL_LIMITS = 0.35, 0.5, 0.6
HAS_SETTING, IS_COMMON, HAS_STALL, HAS_DELAY, OVERLAPS, RESTARTS = 0.3, 0.5, 0.3, 0.45, 0.3, 0.2
HAS_DELAYED_CLIENT, HAS_DISK_ERROR, HAS_QUIET_CLIENT = 0.25, 0.12, 0.4
HAS_MOVING_CLIENT = 0.2

DELAYS_S = (0.003, 0.003, 0.05, 0.3)  # the longest latency of a message without faults
DISKS_S = (0.0, 0.0, 0.01, 0.1)  # the longest duration of a disk job without faults


@dataclass(frozen=True)
class Fault:
    """One fault of a plan.

    Attributes:
        role: The role that its victim has when it starts.
        after_s: The time since the end of the previous fault.
        seed: The seed of all its random choices.
        overlaps: The next fault does not wait for its end.
    """

    number: int
    kind: str
    role: str
    after_s: float
    seed: int
    overlaps: bool = False

    def __str__(self) -> str:
        return f"{self.number}: {self.kind} ({self.role})"


@dataclass(frozen=True)
class Plan:
    """Everything that determines a run.

    Attributes:
        clients: The clients in addition to the producer and the consumer.
        delay_s, disk_s: The longest duration of a message and of a disk job without faults.
        restarts_all: All brokers restart after the last fault, before the clients' final checks.
        uses_quorum: The brokers form the metadata quorum, and there is no separate store.
        small_limits: The internal limits that are lowered (small_limits.py).
        check_rate: The sampling rate of the durability checks.
    """

    seed: int
    clients: tuple[str, ...]
    faults: tuple[Fault, ...]
    delay_s: float
    disk_s: float = 0.0
    settings: dict[str, str] = field(default_factory=dict)
    restarts_all: bool = False
    uses_quorum: bool = False
    small_limits: tuple[str, ...] = ()
    check_rate: float = CHECK_RATE

    @property
    def has_default_lag(self) -> bool:
        """Whether replica.lag.time.max.ms is unset, so that an unreachable follower leaves the ISR early."""
        has_link_fault = any(each.kind in LINK_FAULTS for each in self.faults)
        return has_link_fault and self.seed % 3 > 0 and "replica.lag.time.max.ms" not in self.settings

    def without(self, *removed: str) -> Plan:
        """Return the plan without these faults (by number) and clients (by name)."""
        return replace(
            self,
            clients=tuple(each for each in self.clients if each not in removed),
            faults=tuple(each for each in self.faults if str(each.number) not in removed),
        )


def plan_of(seed: int, kinds: Sequence[str], clients: Sequence[str], max_faults: int = MAX_FAULTS) -> Plan:
    """Draw a plan with faults of these `kinds`, and with up to two of the `clients`."""
    rng = random.Random(seed)
    storage_kinds = [each for each in kinds if each in (*FILE_FAULTS, STALE_BROKER)]
    storage_clients = [each for each in clients if each in STORAGE_CLIENTS]
    plan = general_plan(
        seed,
        rng,
        [each for each in kinds if each not in storage_kinds] or kinds,
        [each for each in clients if each not in (*storage_clients, QUIET_CLIENT, MOVING_CLIENT)],
        max_faults,
    )
    if storage_clients and rng.random() < STRESSES_STORAGE:
        plan = storage_plan(plan, rng, storage_kinds, storage_clients)
    if QUIET_CLIENT in clients and rng.random() < HAS_QUIET_CLIENT:
        plan = replace(plan, clients=(*plan.clients, QUIET_CLIENT))
    if MOVING_CLIENT in clients and rng.random() < HAS_MOVING_CLIENT:
        plan = replace(plan, clients=(*plan.clients, MOVING_CLIENT))
    return plan


def storage_plan(plan: Plan, rng: random.Random, kinds: Sequence[str], clients: Sequence[str]) -> Plan:
    """Turn the plan into one that stresses the log: with one of the `clients`, and often one of the `kinds`."""
    client = rng.choice(clients)
    settings = dict(plan.settings)
    chosen: tuple[str, ...] = (client,)
    if client == "log_moves":
        chosen += (MOVED_CLIENT,) if plan.seed % 2 else plan.clients[:1]
    if client == "log_moves" or rng.random() < HAS_SETTING:
        settings |= TWO_LOG_DIRS
    if client == "interleaved" and rng.random() < HAS_SETTING:
        settings |= SHORT_TRANSACTIONAL_IDS
    faults, uses_quorum = plan.faults, plan.uses_quorum
    if kinds and rng.random() < HAS_FILE_FAULT:
        is_unclean = client == "unclean_elections" and STALE_BROKER in kinds
        kind = STALE_BROKER if is_unclean else rng.choice(kinds)
        if kind == "duplicated log":
            settings |= TWO_LOG_DIRS
        # Injected disk errors would also hit the files that this fault changes.
        excluded = (*DISK_ERRORS, "full disk") if kind == FILLED_DISKS else DISK_ERRORS
        faults = (
            *(each for each in faults[:-1] if each.kind not in excluded),
            replace(plan.faults[-1], kind=kind),
        )
        uses_quorum &= kind == FILLED_DISKS
    limits = tuple(each for each in LIMITS if rng.random() < 0.7) if rng.random() < HAS_SMALL_LIMITS else ()
    return replace(
        plan, clients=chosen, faults=faults, settings=settings, uses_quorum=uses_quorum, small_limits=limits
    )


def general_plan(
    seed: int, rng: random.Random, kinds: Sequence[str], clients: Sequence[str], max_faults: int
) -> Plan:
    """Draw the faults, clients, latencies and settings with which every plan starts."""
    disk_errors = [each for each in kinds if each in DISK_ERRORS]
    kinds = [each for each in kinds if each not in DISK_ERRORS] or kinds
    common = [each for each in kinds if each in COMMON] or kinds
    chosen = [
        rng.choice(common if rng.random() < IS_COMMON else kinds) for _ in range(rng.randint(1, max_faults))
    ]
    if STALL in kinds and rng.random() < HAS_STALL:
        chosen.insert(rng.randrange(len(chosen)), STALL)
    if DELAY in kinds and rng.random() < HAS_DELAY:
        chosen[rng.randrange(len(chosen))] = DELAY
    faults = tuple(
        Fault(
            number,
            kind,
            rng.choice(ROLES),
            rng.uniform(0.2, 6),
            rng.getrandbits(32),
            kind == STALL or rng.random() < OVERLAPS,
        )
        for number, kind in enumerate(chosen, 1)
    )
    chosen_clients = rng.sample(clients, min(len(clients), rng.choice((0, 1, 1, 1, 2))))
    if (
        DELAY in chosen
        and DELAYED_CLIENT in clients
        and DELAYED_CLIENT not in chosen_clients
        and rng.random() < HAS_DELAYED_CLIENT
    ):
        chosen_clients[:1] = [DELAYED_CLIENT]
    delay_s, disk_s = rng.choice(DELAYS_S), rng.choice(DISKS_S)
    settings = {
        name: value
        for each in SETTINGS.values()
        if rng.random() < HAS_SETTING
        for name, value in each.items()
    }
    if DELAY in chosen and rng.random() < 0.5:
        settings |= SETTINGS["short replica lag"]
    restarts_all, uses_quorum = rng.random() < RESTARTS, rng.random() < USES_QUORUM
    allows_quorum = "znode_clients" not in chosen_clients and FOR_VOTERS.issuperset(
        each.kind for each in faults
    )
    if disk_errors and rng.random() < HAS_DISK_ERROR:
        at, kind = rng.randrange(len(faults)), rng.choice(disk_errors)
        disk_error = replace(faults[at], number=0, kind=kind, seed=rng.getrandbits(32), overlaps=True)
        faults = (*faults[:at], disk_error, *faults[at:])
        settings |= SETTINGS["small segments"]
    return Plan(
        seed,
        tuple(chosen_clients),
        faults,
        delay_s,
        disk_s,
        settings,
        restarts_all,
        uses_quorum and allows_quorum,
    )
