"""What becomes of a partition whose znodes are older than its logs, where a broker leads that knows of no loss."""

from __future__ import annotations

from pykbroker.core.cluster.image import EligibleLeaders, PartitionImage
from pykbroker.core.controller import restored_partitions
from pykbroker.core.controller.restored_partitions import EPOCHS_SKIPPED, apply_report, awaiting_reports

LED = PartitionImage(0, 1, 5, (1,), (1, 2, 3), partition_epoch=9)
SAID = restored_partitions.ReplicaLogReport(2, log=(4, 100), latest_epoch=4)


def test_a_leader_that_was_put_back_with_the_znodes_gives_way_to_who_has_more() -> None:
    now, who = apply_report(LED, {}, SAID, live={1}, leader_end=70)
    assert (now.leader, now.isr, who) == (-1, (), {2: (4, 100)})
    now, who = apply_report(now, who or {}, restored_partitions.ReplicaLogReport(3, (4, 101), 4), live={1})
    assert (now.leader, now.isr, who) == (-1, (3,), None)
    assert now.leader_epoch > EPOCHS_SKIPPED


def test_a_leader_that_has_as_much_stays() -> None:
    for leader_end in (100, None):
        now, who = apply_report(LED, {}, SAID, live={1}, leader_end=leader_end)
        assert (now.leader, now.isr, who) == (1, (1,), None)


def test_a_log_that_comes_late_does_not_refute_who_was_elected_after_the_hearing() -> None:
    led = LED._replace(leader_epoch=5 + EPOCHS_SKIPPED)
    now, who = apply_report(led, {}, SAID, live={1}, leader_end=70)  # what 2 has more was never committed
    assert (now.leader, who) == (1, None)


def test_who_was_eligible_when_the_copy_was_made_is_so_no_more() -> None:
    """He would lead if he registers before the one whose log goes furthest. Seed 9617 of the simulation found it."""
    noted = LED._replace(eligible=EligibleLeaders({2: 0}, config_version=0))
    assert apply_report(noted, {}, SAID, live=())[0].eligible is None
    assert awaiting_reports(noted).eligible is None
