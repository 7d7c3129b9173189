"""Who may lead besides the ISR, and when no longer (KIP-966)."""

from __future__ import annotations

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import EligibleLeaders, PartitionImage
from pykbroker.core.controller.eligible_leaders import electable_replicas, eligible_after, is_under_min_isr
from pykbroker.core.controller.leader_election import elect_leader

LIVES = {1: 10, 2: 20, 3: 30}
ALL = PartitionImage(0, 1, 5, (1, 2, 3), (1, 2, 3), 7, isr_incarnations=LIVES)
LAST = ALL._replace(isr=(1,), isr_incarnations={1: 10})
NOTED = LAST._replace(eligible=EligibleLeaders({2: 20, 3: 30}, 4))


def test_the_high_watermark_stands_still_below_min_insync_replicas() -> None:
    assert is_under_min_isr(LAST, {"min.insync.replicas": "2"})
    assert is_under_min_isr(ALL._replace(isr=(1, 2)), {"min.insync.replicas": "9"}), "there are but three"
    assert not is_under_min_isr(ALL, {"min.insync.replicas": "9"})
    assert not is_under_min_isr(LAST, {"min.insync.replicas": "1"})
    assert not is_under_min_isr(LAST, {}), "what the brokers say may differ"


def test_who_leaves_last_is_noted() -> None:
    assert eligible_after(ALL, LAST, 4) == NOTED.eligible
    two = ALL._replace(isr=(1, 2))
    assert eligible_after(two, LAST, 4) == EligibleLeaders({2: 20}, 4), "3 lags since before"
    assert eligible_after(NOTED, LAST, 4) == NOTED.eligible
    assert eligible_after(NOTED, LAST, 5) is None, "under other settings the leader went on"


def test_who_is_gone_or_has_lost_something_cannot_lead() -> None:
    for now in ({1: 10, 2: 20}, LIVES | {3: 31}):
        assert electable_replicas(NOTED, now, 4) == (2,)
    assert electable_replicas(NOTED, LIVES, 4) == (2, 3)
    assert electable_replicas(NOTED, LIVES, 5) == ()
    assert electable_replicas(LAST, LIVES, 4) == ()


def test_they_lead_when_the_isr_is_dead_and_not_before() -> None:
    led = elect_leader(NOTED, {2: 20, 3: 30}, unclean=True, eligible=(3,))
    assert (led.leader, led.isr, led.leader_epoch, led.leader_recovery_state) == (3, (3,), 6, 0)
    waiting = NOTED._replace(leader=-1)
    assert elect_leader(waiting, LIVES, eligible=(2, 3)).leader == 1
    assert elect_leader(waiting, LIVES | {1: 11}, eligible=(2, 3)).leader == 2, "1 has lost something"
    assert elect_leader(waiting, {2: 20}, eligible=(3,)) is waiting


def test_the_state_in_the_store_names_them_behind_what_kafka_reads() -> None:
    text = znodes.format_state(NOTED, 3)
    assert text == (
        b'{"controller_epoch":3,"leader":1,"version":1,"leader_epoch":5,"isr":[1],"eligible_lives":{"2":20,"3":30},'
        b'"eligible_config_version":4,"whole":{"1":10}}'
    )
    assignment = znodes.Assignment(bytes(16), ((1, 2, 3),), {}, {}, 3)
    assert znodes.parse_state("t", 0, text, 7, assignment) == NOTED
