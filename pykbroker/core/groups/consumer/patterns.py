"""Resolves the regular expressions that members subscribe to.

Matching is slow with many topics, so it runs as an effect whose result returns as a command. Until then a new
expression matches nothing. Expressions are resolved again when topics are created or deleted, and periodically because
the ACLs that determine the visible topics may change.
"""

from __future__ import annotations

from collections.abc import Callable

from pykbroker.core.groups.consumer.commands import MatchTopics, TopicsMatched
from pykbroker.core.groups.consumer.group import Draft
from pykbroker.core.groups.consumer.records import PATTERN, MatchedTopics
from pykbroker.core.groups.subscribers import maybe_bump_epoch


def maybe_refresh_matches(draft: Draft, can_describe: Callable[[str], bool] | None) -> None:
    """Start a resolution if one is due and none is in flight for the group."""
    group = draft.group
    if group.patterns and not draft.volatile.is_matching and is_refresh_due(draft):
        draft.update_volatile(is_matching=True)
        draft.out.effects.append(
            MatchTopics(group.group_id, tuple(group.patterns), draft.image, can_describe)
        )


def is_refresh_due(draft: Draft) -> bool:
    group = draft.group
    if any(pattern not in group.matched for pattern in group.patterns):
        return True
    oldest_ms = min(group.matched[pattern].matched_ms for pattern in group.patterns)
    if not 0 <= draft.now_ms - oldest_ms < draft.rules.pattern_refresh_ms:
        return True
    volatile = draft.volatile
    image = draft.image
    if volatile.matched_image is image:
        return False
    if volatile.matched_image is None or volatile.matched_image.topics.keys() != image.topics.keys():
        return True
    draft.update_volatile(matched_image=image)  # The set of topics has not changed.
    return False


def apply_matches(draft: Draft, result: TopicsMatched) -> None:
    """Store the resolved topics. Members receive the new partitions with later heartbeats."""
    draft.offload_if_large(sum(map(len, result.matches.values())))
    group = draft.group
    draft.update_volatile(is_matching=False, matched_image=result.image)
    has_changed = False
    for pattern, topics in result.matches.items():
        if pattern in group.patterns:
            has_changed = has_changed or topics != group.topics_of_pattern(pattern)
            draft.write(PATTERN, MatchedTopics(topics, draft.now_ms), pattern)
    maybe_bump_epoch(draft, has_changed)
