"""Plausible mistakes in the quorum, with which mutation_run.py measures the tests."""

from __future__ import annotations

from tests.simulation.planted.bug import Bug, Edit

LEADER = "zk/ensemble/leader.py"
FOLLOWER = "zk/ensemble/follower.py"
REPLICA = "zk/ensemble/replica.py"
QUORUM = "zk/ensemble/quorum.py"
TERM = "zk/ensemble/term.py"


def mutant(name: str, effect: str, file: str, find: str, replace: str) -> Bug:
    return Bug(name, (), effect, (Edit(file, find, replace),))


MUTANTS = (
    mutant(
        "forgets-accepted-epoch",
        "A restarted server can accept an epoch that it has already accepted from another leader.",
        REPLICA,
        "self.accepted_epoch = self._read_epoch(ACCEPTED_EPOCH_FILE)",
        "self._read_epoch(ACCEPTED_EPOCH_FILE)",
    ),
    mutant(
        "accepts-an-epoch-twice",
        "Two leaders of the same epoch can both count a follower.",
        FOLLOWER,
        "if epoch > self._accepted_epoch:",
        "if epoch >= self._accepted_epoch:",
    ),
    mutant(
        "acknowledges-epoch-before-recording-it",
        "The leader counts an acceptance that a power cut can take back.",
        FOLLOWER,
        "[AcceptEpoch(epoch), Send(pack(ack))]",
        "[Send(pack(ack)), AcceptEpoch(epoch)]",
    ),
    mutant(
        "records-epochs-without-fsync",
        "After a power cut an epoch file is empty.",
        REPLICA,
        "                file.fsync()\n",
        "",
    ),
    Bug(
        "follows-a-leader-of-an-old-epoch",
        (),
        "An accepted epoch binds a server only once it is established.",
        (
            Edit(FOLLOWER, "if epoch < self._accepted_epoch:", "if epoch < self._current_epoch:"),
            Edit(LEADER, "if accepted_epoch > self.epoch:", "if False:"),
        ),
    ),
    mutant(
        "acknowledges-before-flushing",
        "A follower acknowledges a proposal that is not on disk.",
        FOLLOWER,
        "return [Append(txn)]",
        "return [Append(txn), *self.flushed(txn.zxid)]",
    ),
    mutant(
        "counts-itself-before-flushing",
        "A leader commits with one follower what its own disk can lose.",
        LEADER,
        "        self.last_zxid = zxid\n",
        "        self.last_zxid = self._flushed_zxid = zxid\n",
    ),
    mutant(
        "acknowledges-history-before-flushing",
        "The leader counts a follower that can still lose the history it was sent.",
        FOLLOWER,
        "AdoptEpoch(self.epoch), _ack(packet.zxid)]",
        "_ack(packet.zxid), AdoptEpoch(self.epoch)]",
    ),
    mutant(
        "records-epoch-before-flushing-history",
        "After a power cut a server claims the current epoch without its history, and wins the election.",
        TERM,
        "                await replica.database.come_to_rest()\n",
        "",
    ),
    mutant(
        "commits-before-the-epoch-is-established",
        "A follower commits the leader's history before a quorum has it.",
        FOLLOWER,
        "        for txn in self._uncommitted:\n",
        "        effects.append(Commit(self._last_zxid))\n        for txn in self._uncommitted:\n",
    ),
    mutant(
        "serves-before-a-quorum-has-its-history",
        "An epoch is established when a quorum was only sent the leader's history.",
        LEADER,
        "adopted = [each for each in self.learners if each.has_adopted_epoch]",
        "adopted = [each for each in self.learners if each.is_forwarding]",
    ),
    mutant(
        "leads-a-follower-with-a-later-history",
        "A leader compares only the epochs of histories.",
        LEADER,
        "if (current_epoch, packet.zxid) <= self._own_history:",
        "if current_epoch <= self._own_history[0]:",
    ),
    mutant(
        "keeps-leading-without-a-quorum",
        "A leader that has lost its followers keeps serving reads.",
        LEADER,
        "if self.is_serving and not self._is_quorum(connected):",
        "if self.is_serving and not connected:",
    ),
    mutant(
        "keeps-stale-follower-connections",
        "A follower that reconnects counts twice until its old connection times out.",
        LEADER,
        "stale = [each for each in self.learners if each.server_id == server_id]",
        "stale: list[LearnerHandler] = []",
    ),
    mutant(
        "takes-half-for-a-majority",
        "Two of four servers decide, and the other two decide differently.",
        QUORUM,
        "return count > size // 2",
        "return count >= size / 2",
    ),
    mutant(
        "counts-provisional-servers",
        "A server with an empty disk votes as if it remembered what it had acknowledged.",
        QUORUM,
        "sum(each not in provisional for each in servers)",
        "len(servers)",
    ),
    mutant(
        "never-truncates",
        "A follower keeps transactions that were never committed.",
        LEADER,
        "        if must_truncate:",
        "        if False:",
    ),
    mutant(
        "truncates-only-one-file",
        "Later log files survive a truncation.",
        REPLICA,
        "(*snapshot_files, *log_files) if first > zxid",
        "snapshot_files if first > zxid",
    ),
    mutant(
        "sends-uncommitted-snapshots",
        "A follower receives a snapshot with writes that may have to be truncated.",
        LEADER,
        " or learner.pending_snapshot[0] > self.committed_zxid:",
        ":",
    ),
    mutant(
        "stays-a-member-with-a-damaged-log",
        "A server whose log has lost its tail votes as if it had what it acknowledged.",
        "zk/storage.py",
        "                self.leave_ensemble()\n",
        "",
    ),
    mutant(
        "votes-by-zxid-only",
        "The election prefers the longest log, whichever leader wrote it.",
        "zk/ensemble/election.py",
        "Vote(epoch, zxid, self.server_id)",
        "Vote(0, zxid, self.server_id)",
    ),
    mutant(
        "skips-acls-for-forwarded-writes",
        "Clients of followers can write everything.",
        "zk/ensemble/forwarded.py",
        "cxid, auth_info)",
        "cxid, None)",
    ),
)
