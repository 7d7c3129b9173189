"""Which of several logs of a partition is to lead, by what their brokers say."""

from __future__ import annotations

from pykbroker.core.cluster.image import PartitionImage
from pykbroker.server.controller.log_comparison import choose_leaders
from pykbroker.server.peers.log_requests import UNKNOWN_EPOCH

T = "t", 0
WAITING = {T: PartitionImage(0, -1, 5, (1, 2, 3), (3, 1, 2))}


def test_the_later_epoch_counts_before_the_length() -> None:
    assert choose_leaders(WAITING, {1: {T: (4, 90)}, 2: {T: (5, 80)}, 3: {T: (5, 70)}}, {T}) == {T: (2, 5)}


def test_equal_logs_leave_it_to_the_order_of_the_replicas() -> None:
    assert choose_leaders(WAITING, {each: {T: (4, 90)} for each in (1, 2, 3)}, {T}) == {T: (3, 4)}


def test_it_waits_for_all_as_long_as_it_is_patient() -> None:
    ends = {1: {T: (4, 90)}, 3: {T: (4, 10)}}
    assert choose_leaders(WAITING, ends, {T}) == {}
    assert choose_leaders(WAITING, ends, ()) == {T: (1, 4)}
    assert choose_leaders(WAITING, {}, ()) == {}


def test_one_that_does_not_know_the_epoch_is_measured_by_length() -> None:
    """A Kafka broker that lost its disk, and one that did not."""
    assert choose_leaders(WAITING, {1: {T: (UNKNOWN_EPOCH, 0)}, 2: {T: (4, 90)}, 3: {T: (4, 80)}}, {T}) == {
        T: (2, 4)
    }
    assert choose_leaders(WAITING, {1: {T: (UNKNOWN_EPOCH, 95)}, 2: {T: (4, 90)}, 3: {T: (4, 80)}}, {T}) == {
        T: (1, 4)
    }


def test_a_replica_outside_the_isr_counts_if_all_know_their_epochs() -> None:
    alone = {T: WAITING[T]._replace(isr=(1,))}
    assert choose_leaders(alone, {1: {T: (4, 90)}, 2: {T: (4, 95)}, 3: {T: (3, 99)}}, {T}) == {T: (2, 4)}
    assert choose_leaders(alone, {1: {T: (4, 90)}, 2: {T: (4, 95)}}, {T}) == {}
    assert choose_leaders(alone, {1: {T: (UNKNOWN_EPOCH, 90)}, 2: {T: (4, 95)}}, {T}) == {T: (1, 4)}
    assert choose_leaders(alone, {2: {T: (UNKNOWN_EPOCH, 95)}}, ()) == {}


def test_one_that_cannot_say_it_leads_in_the_end() -> None:
    assert choose_leaders(WAITING, {1: {}}, {T}) == {}
    assert choose_leaders(WAITING, {1: {}}, ()) == {T: (1, UNKNOWN_EPOCH)}
