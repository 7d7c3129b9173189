"""Who is given which partitions of a share group: Kafka's assignor "simple".

Partitions are shared: with more members than partitions, several members have the same one. Every partition has a member,
and every member a partition, as long as there are any. Members have equally many, give or take one, and keep what they have
where that is possible. If they do not all read the same topics, these are shared out one by one.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping, Sequence

from pykbroker.core.groups.membership import NOTHING
from pykbroker.core.groups.subscribers import Assignment
from pykbroker.partition_ids import TopicIdPartition

NAME = "simple"


def assign(
    wants: Mapping[str, frozenset[bytes]],
    sizes: Mapping[bytes, frozenset[int]],
    held: Mapping[str, Assignment],
) -> dict[str, Assignment]:
    """What each member is to have. wants: ids of topics by member. sizes: the partitions that can be assigned, by topic.
    held: what members were to have until now.
    """
    found: dict[str, dict[bytes, set[int]]] = {member_id: {} for member_id in wants}
    for members, topics in parts_of(wants):
        places = [(topic, each) for topic in topics for each in sorted(sizes.get(topic, ()))]
        for member_id, mine in share_out(members, places, held).items():
            for topic, partition in mine:
                found[member_id].setdefault(topic, set()).add(partition)
    return {
        member_id: {topic: frozenset(each) for topic, each in topics.items()}
        for member_id, topics in found.items()
    }


def share_of_one(
    places: Sequence[TopicIdPartition], members: int, number: int
) -> dict[bytes, frozenset[int]]:
    """What a new member has until all is shared out anew: as many places as it will have then. The last come first, since
    who has them keeps its first ones. members: how many there are with it. number: how many have come since, from 0.
    """
    quota = -(-members // len(places)) * len(places) // members if places else 0
    found: dict[bytes, frozenset[int]] = {}
    for at in range(number * quota, (number + 1) * quota):
        topic, partition = places[-1 - at % len(places)]
        found[topic] = found.get(topic, frozenset()) | {partition}
    return found


def parts_of(wants: Mapping[str, frozenset[bytes]]) -> Iterable[tuple[list[str], list[bytes]]]:
    """Members and topics that are served together: all, or the members of each topic."""
    if len(set(wants.values())) <= 1:
        topics = next(iter(wants.values()), frozenset())
        yield list(wants), sorted(topics)
        return
    readers: dict[bytes, list[str]] = {}
    for member_id, mine in wants.items():
        for topic in mine:
            readers.setdefault(topic, []).append(member_id)
    for topic in sorted(readers):
        yield readers[topic], [topic]


def share_out(
    members: Sequence[str], places: Sequence[TopicIdPartition], held: Mapping[str, Assignment]
) -> dict[str, set[TopicIdPartition]]:
    """Each place for so many members that every member has one."""
    if not places:
        return {}
    most = -(-len(members) // len(places))  # members of a place
    room = dict.fromkeys(places, most)
    topics = dict.fromkeys(topic for topic, _ in places)
    wanted = quotas(len(members), most * len(places))
    found: dict[str, set[TopicIdPartition]] = {}
    for member_id, quota in zip(members, wanted, strict=True):
        mine = found[member_id] = set()
        had = held.get(member_id, NOTHING)
        # The shorter of the two: where topics are shared out one by one, all that a member had would be walked for each.
        for topic in had if len(had) <= len(topics) else topics:
            for partition in sorted(had.get(topic, ())):
                if len(mine) < quota and room.get((topic, partition)):
                    mine.add((topic, partition))
                    room[topic, partition] -= 1
    # Those that nobody has come first, so that none is left without a member.
    free = deque(sorted((place for place in places if room[place]), key=lambda place: -room[place]))
    for member_id, quota in zip(members, wanted, strict=True):
        mine = found[member_id]
        for _ in range(len(free)):
            if len(mine) >= quota:
                break
            place = free.popleft()
            if place not in mine:
                mine.add(place)
                room[place] -= 1
            if room[place]:
                free.append(place)
    return found


def quotas(members: int, slots: int) -> list[int]:
    """How many each member gets: as equal as can be."""
    ends = [-(-slots * (at + 1) // members) for at in range(members)]
    return [end - start for start, end in zip([0, *ends], ends, strict=False)]
