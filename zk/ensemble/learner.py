"""The leader's state for each follower. ZooKeeper counterpart: LearnerHandler."""

from __future__ import annotations

from collections.abc import Callable

from zk.ensemble.voter_set import VoterKey


class LearnerHandler:
    """The leader's state for one follower connection. `link` is the caller's handle for that connection."""

    def __init__(self, link: object, now: float) -> None:
        self.link = link
        self.server_id = 0  # Unknown until FOLLOWER_INFO.
        self.key: VoterKey | None = None  # Known from then on, if the follower sends its identity.
        self.heard_at = now
        self.has_accepted_epoch = False
        self.last_zxid = 0  # The end of its log when it accepted the epoch.
        self.is_forwarding = False  # It receives proposals and commits.
        self.has_adopted_epoch = False
        self.is_serving = False  # It serves clients, and so replies to pings.
        self.acked_zxid = 0
        self.synced_zxid = 0  # The committed end of the history that it received before NEW_LEADER.
        self.caught_up_at: float | None = None  # When it last had every committed transaction.
        self.acked_ping = 0
        self.pending_snapshot: tuple[int, Callable[[], bytes]] | None = None  # Sent once it is committed.
        # A zxid that it has to acknowledge, and since when.
        self.awaited_ack: tuple[int, float] | None = None

    @property
    def logged_zxid(self) -> int:
        """The end of its log, as far as the leader knows."""
        return max(self.acked_zxid, self.synced_zxid) if self.has_adopted_epoch else self.last_zxid
