"""Install pykbroker in a copy of a guest, cut the power under load, and then back it up and restore it."""

from __future__ import annotations

import argparse
import multiprocessing
import random
import time
from pathlib import Path

from tests.programs.guest.installation import TIMEOUT_S, Installation, control
from tests.programs.guest.workload import Workload

MIN_EVENTS = {"committed": 5, "written": 200, "created": 2}  # before each power cut
WAIT_FOR_COMPACTION = "until compgen -G '/var/lib/pykbroker/log/compacted-0/*.cleaned*'; do sleep 0.02; done"


def cut_power_under_load(installation: Installation, workload: Workload, number: int) -> None:
    """Cut the power while all clients run: at a random time, or in every second round when the cleaner writes."""
    first, deadline = number * 1_000_000, time.monotonic() + TIMEOUT_S
    clients = multiprocessing.get_context("spawn").Process(target=workload.run, args=[first])
    clients.start()
    try:
        for event, count in MIN_EVENTS.items():
            while sum(each >= first for each in workload.events()[event]) < count:
                assert time.monotonic() < deadline, f"the clients make no progress: too few are {event}"
                time.sleep(1)
        time.sleep(random.uniform(0, 5))
        if number % 2 == 0:
            installation.shell(WAIT_FOR_COMPACTION)
        control("power-cut", installation.directory)
    finally:
        clients.kill()
        clients.join()


def back_up_and_restore(installation: Installation) -> None:
    installation.follow("copy-a-node.md", "Create the backup directory")
    installation.follow("copy-a-node.md", "Back up one broker")
    installation.shell("pykbroker topic delete orders --yes --bootstrap-server a:9092")
    installation.follow("copy-a-node.md", "Restore one broker")
    foreign = installation.shell("find /var/lib/pykbroker /backup ! -user pykbroker")
    assert not foreign, f"the service user does not own {foreign}"


def exercise(installation: Installation, cuts: int) -> None:
    workload = Workload(installation.client_settings(), installation.directory / "history")
    workload.prepare()
    for number in range(1, cuts + 1):
        cut_power_under_load(installation, workload, number)
        installation.boot()
        installation.wait_until_healthy()
        print(f"Power cut {number} lost nothing: {workload.check()}", flush=True)
    back_up_and_restore(installation)
    print(f"The restored backup has everything: {workload.check()}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("guest", type=Path, help="the directory of a stopped guest, which is not changed")
    parser.add_argument("copy", type=Path, help="a new directory for the copy and for the service's journal")
    parser.add_argument("--cuts", type=int, default=10)
    options = parser.parse_args()
    if options.cuts < 1:
        parser.error("--cuts must be at least 1")
    control("copy", options.guest, options.copy)
    installation = Installation(options.copy)
    installation.install()
    installation.boot()
    try:
        installation.set_up()
        print("Installed by the manual", flush=True)
        exercise(installation, options.cuts)
    finally:
        (options.copy / "journal").write_text(control("ssh", options.copy, "journalctl -u pykbroker"))
        control("stop", options.copy)


if __name__ == "__main__":
    main()
