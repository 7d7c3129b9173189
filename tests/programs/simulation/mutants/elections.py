"""Mutants of leader election and of the controller's ISR checks."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

BUGS = (
    Bug(
        "replaces-leader-that-has-not-yielded",
        (),
        "A planned change replaces a leader that still acknowledges records with acks=1.",
        (
            Edit(
                "pykbroker/server/controller/planned_changes.py",
                "    if not by_leader:\n",
                "    if True:\n",
            ),
        ),
    ),
    Bug(
        "yielding-leader-appends",
        (),
        "A leader holds no writes during a planned change, so the change fails some that are stored.",
        (
            Edit(
                "pykbroker/api/producing/holding.py",
                "return partition.yielding.hold_left_ms(partition.clock.monotonic_ms()) > 0",
                "return False",
            ),
        ),
    ),
    Bug(
        "gives-way-before-commit",
        (),
        "A leader gives way while producers still wait for the commit of their appended writes.",
        (
            Edit(
                "pykbroker/server/partitions/yielding.py",
                "return max(partition.yielding.awaited_end - partition.high_watermark, 0)",
                "return 0",
            ),
        ),
    ),
    Bug(
        "stops-without-yielding",
        (),
        "A controlled shutdown fails the writes that its leaders have appended.",
        (
            Edit(
                "pykbroker/server/replication/handover.py",
                "leaders = [each for each in partitions if each.is_leader and not _is_only_isr_member(each)]",
                "leaders = []",
            ),
        ),
    ),
    Bug(
        "elects-replica-with-lost-log",
        (),
        "Any ISR member can be elected, even if its log incarnation has changed.",
        (
            Edit(
                "pykbroker/core/controller/leader_election.py",
                "if partition.isr_incarnations.get(each, NO_INCARNATION) == incarnations[each]\n"
                "        and each not in partition.lost",
                "if each not in partition.lost",
            ),
        ),
    ),
    Bug(
        "expands-isr-with-restarted-broker",
        (),
        "A follower joins the ISR because of a fetch from before its restart (KIP-903).",
        (
            Edit(
                "pykbroker/core/controller/isr_changes.py",
                "if has_restarted:",
                "if False:",
            ),
        ),
    ),
    Bug(
        "accepts-stale-isr-request",
        (),
        "The controller applies an AlterPartition request although the partition has changed since.",
        (
            Edit(
                "pykbroker/core/controller/isr_changes.py",
                (
                    "    if change.partition_epoch != current.partition_epoch:\n"
                    "        return ErrorCode.INVALID_UPDATE_VERSION\n"
                ),
                "",
            ),
        ),
    ),
    Bug(
        "shrinks-isr-to-dead-broker",
        (),
        "Brokers that die together leave the ISR one by one, so that only the last one can be elected.",
        (
            Edit(
                "pykbroker/core/controller/leader_election.py",
                (
                    "    if not trusted.isdisjoint(responsive):\n"
                    "        isr = tuple(each for each in isr if each in trusted)\n"
                ),
                "    isr = tuple(each for each in isr if each in trusted)\n",
            ),
        ),
    ),
    Bug(
        "deletion-skips-offline-broker",
        (),
        "A topic deletion completes although an offline broker still has a log of the topic.",
        (
            Edit(
                "pykbroker/server/cluster/topic_deletion.py",
                "if (broker_id, topic_id) not in self._done",
                "if broker_id in image.brokers and (broker_id, topic_id) not in self._done",
            ),
        ),
    ),
    Bug(
        "never-retries-controller-request",
        (),
        "The controller does not resend an update that it failed to deliver.",
        (
            Edit(
                "pykbroker/server/controller/channel_manager.py",
                'updates to broker %d; retrying: %s", self.broker.id, error)\n                await trio.sleep(RETRY_S)\n',
                'updates to broker %d; retrying: %s", self.broker.id, error)\n                return None\n',
            ),
        ),
    ),
    Bug(
        "sends-delta-to-restarted-broker",
        (),
        "A broker that has registered again gets only the changes since the updates to its previous run.",
        (
            Edit(
                "pykbroker/server/controller/channel_manager.py",
                "known is not None and known.broker._replace(damaged=broker.damaged) == broker",
                "known is not None",
            ),
        ),
    ),
    Bug(
        "elects-preferred-outside-isr",
        (),
        "The preferred replica is elected as soon as it is up, even outside the ISR.",
        (
            Edit(
                "pykbroker/core/controller/partition_changes.py",
                "if preferred not in trusted_replicas(partition, incarnations).intersection(partition.isr):",
                "if preferred not in incarnations:",
            ),
        ),
    ),
    Bug(
        "overwrites-partition-state",
        (),
        "The controller writes a partition's state without checking its version.",
        (Edit("pykbroker/server/cluster/image_loading.py", "data, partition.partition_epoch - 1)", "data)"),),
    ),
    Bug(
        "misses-removed-log",
        (),
        "A broker with the same disk considers its logs intact although one was removed.",
        (
            Edit(
                "pykbroker/server/znode_recovery/lost_logs.py",
                "if found is not None and not is_restored:",
                "if found is not None and found.missing is None:",
            ),
        ),
    ),
)
