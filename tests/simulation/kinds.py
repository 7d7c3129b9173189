"""The kinds of trouble, by the names that plans have for them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from tests.simulation.losses import Losses
from tests.simulation.troubles import Troubles

KINDS: dict[str, Callable[[Losses, int], Awaitable[None]]] = {
    "kill": Troubles._kill,
    "killed two": Troubles._kill_two,
    "killed all in sync": Troubles._kill_all_in_sync,
    "poison": Troubles._poison,
    "crash": Troubles._crash,
    "crash loop": Troubles._crash_loop,
    "stop": Troubles._stop,
    "stopped all": Troubles._stop_all_at_once,
    "upgrade": Troubles._upgrade,
    "cut": Troubles._cut,
    "cut off": Troubles._cut_off,
    "broken connections": Troubles._break_connections,
    "held up": Troubles._hold_up,
    "ambush": Troubles._ambush,
    "slow": Troubles._slow,
    "slow disk": Troubles._slow_disk,
    "heal": Troubles._heal,
    "pause": Troubles._pause,
    "pause all": Troubles._pause_all,
    "full disk": Troubles._full_disk,
    "no descriptors": Troubles._no_descriptors,
    "failing disk": Troubles._failing_disk,
    "lost disk": Losses._lost_disk,
    "old disk": Losses._old_disk,
    "killed all": Troubles._kill_all,
    "power cut": Troubles._power_cut,
    "killed all, lost disk": Losses._lost_disk_of_all,
    "killed all, lost log": Losses._lost_log,
    "znodes away": Troubles._znodes_away,
    "znodes restored": Losses._znodes_restored,
    "znodes restored, one away": Losses._znodes_restored_without_one,
    "znodes restored while all run": Losses._znodes_replaced,
    "machine restored": Losses._machine_restored,
    "store killed": Troubles._store_killed,
    "store's power cut": Troubles._store_crashed,
    "znodes deleted": Losses._znodes_deleted,
    "registration deleted": Losses._registration_deleted,
    "wrong clock": Troubles._wrong_clock,
}

LASTING = frozenset(
    (
        "broken connections",
        "cut",
        "cut off",
        "failing disk",
        "full disk",
        "no descriptors",
        "held up",
        "pause",
        "pause all",
        "slow",
        "slow disk",
        "znodes away",
    )
)
"""Other troubles may come while these last: they take no broker away that another one could want."""
