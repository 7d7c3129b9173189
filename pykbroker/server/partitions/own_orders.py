"""What follows for the replicas of a broker from its own image of the cluster.

At the start the image says which there are. Later on it depends on who decides. The controller carries out its own orders
here, before a change is answered. Any other broker gets its orders from the controller (LeaderAndIsr, StopReplica), and
learns only settings and ISRs from the image.
"""

from __future__ import annotations

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.replication.replica_orders import StopReplica, not_leading, orders_for
from pykbroker.server.partitions.replicas import Replicas


class OwnOrders:
    """have_begun: the logs are loaded."""

    def __init__(self, broker_id: int, replicas: Replicas) -> None:
        self._broker_id = broker_id
        self._replicas = replicas
        self.have_begun = False

    def image_changed(self, old: ClusterImage, new: ClusterImage) -> None:
        """Raises: StartError."""
        is_controller = new.controller_id == self._broker_id
        if not self.have_begun:
            self._replicas.load(new if is_controller else without_leader(new, self._broker_id))
            self.have_begun = True
        elif is_controller:
            began = new.controller_epoch != old.controller_epoch
            orders = orders_for(self._broker_id, ClusterImage() if began else old, new)
            moved = moved_away(self._replicas, self._broker_id, new) if began else ()
            self._replicas.follow(orders._replace(stop=(*orders.stop, *moved)))
        else:
            self._hear(old, new)

    def put_in_doubt(self) -> None:
        """The broker's registration is gone, so others may have been elected (roles.py)."""
        for each in self._replicas:
            each.in_doubt |= each.followers is not None

    def lead_nothing(self) -> None:
        """Before the logs tell older znodes how far they go, by which leaders are chosen: they must not go on meanwhile."""
        self._replicas.resign_all()

    def lead_again(self) -> None:
        """Before the broker registers anew, after which the controller tells it everything."""
        self._replicas.allow_leading()

    def repeat(self, image: ClusterImage) -> None:
        """All that this broker has told itself, if it is the controller."""
        if image.controller_id == self._broker_id:
            self._replicas.follow(orders_for(self._broker_id, ClusterImage(), image))

    def _hear(self, old: ClusterImage, new: ClusterImage) -> None:
        changes = orders_for(self._broker_id, old, new)
        for name, config in changes.configs.items():
            if self._replicas.settings.knows(name):
                self._replicas.settings.configure(name, config)
        for each in changes.hold:
            self._replicas.hear(each.topic, each.partition)


def without_leader(image: ClusterImage, broker_id: int) -> ClusterImage:
    """The cluster as a broker may take it that has just come back: it leads nothing before the controller says so."""
    topics = []
    for topic in image.topics.values():
        if any(each.leader == broker_id for each in topic.partitions):
            rows = (not_leading(each, broker_id) for each in topic.partitions)
            topics.append(topic._replace(partitions=tuple(rows)))
    return image.with_topics(topics)


def moved_away(replicas: Replicas, broker_id: int, image: ClusterImage) -> list[StopReplica]:
    """Replicas that are held here, and that this complete image of the cluster gives to other brokers: the controller that
    moved them may have died before it said so.
    """
    return [
        StopReplica(topic.name, each.index, each.leader_epoch, deletes=True)
        for name, topic in image.topics.items()
        if replicas.held_id(name) == topic.topic_id
        for each in topic.partitions
        if broker_id not in each.replicas
        and 0 <= replicas.leader_epoch(name, each.index) <= each.leader_epoch
    ]
