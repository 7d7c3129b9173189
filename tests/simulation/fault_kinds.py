"""The fault kinds, by the names that plans and the `--kind` option use."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from tests.simulation.data_loss_faults import Losses
from tests.simulation.faults import Troubles

KINDS: dict[str, Callable[[Losses, int], Awaitable[None]]] = {
    "kill": Troubles._kill,
    "kill two": Troubles._kill_two,
    "kill ISR": Troubles._kill_all_in_sync,
    "kill leaders": Troubles._poison,
    "crash": Troubles._crash,
    "crash loop": Troubles._crash_loop,
    "stop": Troubles._stop,
    "stop all": Troubles._stop_all_at_once,
    "rolling restart": Troubles._upgrade,
    "partition": Troubles._cut,
    "isolate": Troubles._cut_off,
    "reset connections": Troubles._break_connections,
    "stall connections": Troubles._hold_up,
    "delay requests": Troubles._ambush,
    "slow network": Troubles._slow,
    "slow disk": Troubles._slow_disk,
    "heal": Troubles._heal,
    "pause": Troubles._pause,
    "pause all": Troubles._pause_all,
    "full disk": Troubles._full_disk,
    "no file descriptors": Troubles._no_descriptors,
    "failing disk": Troubles._failing_disk,
    "lost disk": Losses._lost_disk,
    "restored disk": Losses._old_disk,
    "kill all": Troubles._kill_all,
    "power cut": Troubles._power_cut,
    "kill all, lost disk": Losses._lost_disk_of_all,
    "kill all, lost log": Losses._lost_log,
    "store unreachable": Troubles._znodes_away,
    "store restored": Losses._znodes_restored,
    "store restored, one broker down": Losses._znodes_restored_without_one,
    "store restored while running": Losses._znodes_replaced,
    "machine restored": Losses._machine_restored,
    "store killed": Troubles._store_killed,
    "store power cut": Troubles._store_crashed,
    "znodes deleted": Losses._znodes_deleted,
    "registration deleted": Losses._registration_deleted,
    "wrong clock": Troubles._wrong_clock,
}

LASTING = frozenset(
    (
        "reset connections",
        "partition",
        "isolate",
        "failing disk",
        "full disk",
        "no file descriptors",
        "stall connections",
        "pause",
        "pause all",
        "slow network",
        "slow disk",
        "store unreachable",
    )
)
"""The faults that may overlap with others, because they stop no broker that another fault could need."""
