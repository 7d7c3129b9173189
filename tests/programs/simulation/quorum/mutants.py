"""Plausible mistakes in the quorum, with which mutation_run.py measures the tests."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

DIGEST = "zk/ensemble/digest.py"
ELECTION = "zk/ensemble/election.py"
ELECTION_LINKS = "zk/ensemble/election_links.py"
FOLLOWER = "zk/ensemble/follower.py"
FORWARDED = "zk/ensemble/forwarded.py"
IDENTITY = "zk/ensemble/identity.py"
LEADER = "zk/ensemble/leader.py"
PEER_LINK = "zk/ensemble/peer_link.py"
QUORUM = "zk/ensemble/quorum.py"
QUORUM_PEER = "zk/ensemble/quorum_peer.py"
REPLICA = "zk/ensemble/replica.py"
SERVERS = "zk/ensemble/servers.py"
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
        "                await replica.database.wait_flushed()\n",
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
        "if self.is_serving and not self.is_quorum_connected:",
        "if False:",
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
        "                self.mark_provisional()\n",
        "",
    ),
    mutant(
        "votes-by-zxid-only",
        "The election prefers the longest log, whichever leader wrote it.",
        ELECTION,
        "Vote(epoch, zxid, self.server_id)",
        "Vote(0, zxid, self.server_id)",
    ),
    mutant(
        "skips-acls-for-forwarded-writes",
        "Clients of followers can write everything.",
        FORWARDED,
        "cxid, auth_info)",
        "cxid, None)",
    ),
    mutant(
        "votes-with-the-accepted-epoch",
        "A server that accepted an epoch but never received its history wins elections and then cannot lead.",
        QUORUM_PEER,
        "election.start(replica.current_epoch,",
        "election.start(replica.accepted_epoch,",
    ),
    mutant(
        "elects-a-provisional-server-over-members",
        "A provisional server with the latest history keeps winning elections although the full members are a majority.",
        ELECTION,
        "            and not has_member_majority(self.voters, self.voters, self.provisional)\n",
        "",
    ),
    mutant(
        "never-redials-after-a-failed-connect",
        "After one failed connection attempt, a server never dials that peer's election port again.",
        ELECTION_LINKS,
        "            finally:\n                self._dialing.discard(server_id)\n",
        "            finally:\n"
        "                if stream is not None:\n"
        "                    self._dialing.discard(server_id)\n",
    ),
    mutant(
        "derives-the-epoch-from-the-last-follower",
        "A leader ignores higher accepted epochs than that of the last follower to connect, and can reuse an epoch.",
        LEADER,
        "self.epoch = max(self.epoch, accepted_epoch + 1)",
        "self.epoch = accepted_epoch + 1",
    ),
    mutant(
        "confirms-sync-with-an-earlier-ping",
        "A deposed leader completes a sync with replies to a ping that preceded it, so the next read is stale.",
        LEADER,
        "PendingSync(self._ping_id + 1, self.last_zxid, learner)",
        "PendingSync(self._ping_id, self.last_zxid, learner)",
    ),
    mutant(
        "admits-on-acknowledgements-from-before-the-join",
        "A provisional server becomes a full member although a partitioned voter has acknowledged nothing since it joined.",
        LEADER,
        "min(acked_zxids) <= self._last_join_zxid",
        "min(acked_zxids) < self._last_join_zxid",
    ),
    mutant(
        "accepts-a-follower-with-the-leaders-id",
        "A leader accepts a follower that has the leader's own server ID, and counts that ID twice to establish an epoch.",
        LEADER,
        "if server_id not in self._voters or server_id == self._server_id:",
        "if server_id not in self._voters:",
    ),
    mutant(
        "acknowledges-proposals-logged-during-a-flush",
        "When a flush ends, a follower also acknowledges the later proposals that the flush did not cover.",
        FOLLOWER,
        "while self._unacknowledged and self._unacknowledged[0] <= zxid:",
        "while self._unacknowledged and self._unacknowledged[0] <= self._last_zxid:",
    ),
    mutant(
        "keeps-the-last-zxid-after-truncation",
        "A follower acknowledges, but does not log, the proposals that it truncated and that the leader sends again.",
        FOLLOWER,
        "        self._last_zxid = packet.zxid\n        return [Truncate(packet.zxid)]",
        "        return [Truncate(packet.zxid)]",
    ),
    mutant(
        "requests-no-snapshot-after-divergence",
        "A follower whose digest differs from the leader's reconnects forever without repairing its data.",
        TERM,
        "            replica.needs_snapshot = True\n",
        "",
    ),
    mutant(
        "renames-without-flushing-the-directory",
        "A power cut restores the previous epoch file after the server has acknowledged the new epoch.",
        REPLICA,
        "self._path(name))\n        self._files.sync_directory(self._directory)\n\n    def _write_epoch",
        "self._path(name))\n\n    def _write_epoch",
    ),
    mutant(
        "removes-old-data-before-writing-the-snapshot",
        "A crash or a full disk during the installation of a snapshot leaves a full member without any data.",
        REPLICA,
        '        self._replace(name, content, ".snapshot")\n'
        "        snapshot_files, log_files = self._list_files()\n"
        "        self._remove(other for _, other in (*log_files, *snapshot_files) if other != name)\n",
        "        snapshot_files, log_files = self._list_files()\n"
        "        self._remove(other for _, other in (*log_files, *snapshot_files) if other != name)\n"
        '        self._replace(name, content, ".snapshot")\n',
    ),
    mutant(
        "stays-a-member-after-the-voters-change",
        "A server counts as a full member of a changed voter set, whose majorities can lack committed transactions.",
        REPLICA,
        " and is_full_member(member_of, self._membership)",
        "",
    ),
    Bug(
        "caches-its-own-identity",
        (),
        "A server that learns its cluster ID after its first connection keeps accepting peers of other clusters.",
        (
            Edit(
                IDENTITY,
                "from typing import NamedTuple\n",
                "from functools import cache\nfrom typing import NamedTuple\n",
            ),
            Edit(
                IDENTITY,
                "        self._own = own\n",
                "        self._own = None if own is None else cache(own)\n",
            ),
        ),
    ),
    mutant(
        "applies-forwarded-writes-of-expired-sessions",
        "The leader applies a forwarded write that arrives after its session expired, which can leak an ephemeral znode.",
        FORWARDED,
        "        elif session_id not in database.sessions:\n            raise SessionExpired(None)\n",
        "",
    ),
    mutant(
        "reads-overtake-a-pending-sync",
        "A read that a client sends right after a sync is processed before the sync completes, and can be stale.",
        SERVERS,
        "        elif not self._pending:\n",
        "        elif all(each.op == Op.SYNC for each in self._pending):\n",
    ),
    mutant(
        "does-not-schedule-expiry-of-forwarded-sessions",
        "A session that was created through a follower never expires if the leader has no other expiry scheduled.",
        FORWARDED,
        "            database.expiry.session_added()\n",
        "",
    ),
    mutant(
        "keeps-the-old-owner-of-a-resumed-session",
        "A client that resumes its session on another follower gets SessionMoved for every write.",
        TERM,
        "server.owners[effect.session_id] = effect.learner",
        "server.owners.setdefault(effect.session_id, effect.learner)",
    ),
    mutant(
        "records-epochs-without-the-disk-reserve",
        "An ensemble whose disks are all full cannot elect a leader, so no client can delete data to free space.",
        REPLICA,
        "self.database.storage.write_with_reserve(len(content), self._replace, name, content)",
        "self._replace(name, content)",
    ),
    mutant(
        "treats-a-failed-epoch-write-as-a-network-error",
        "A server that cannot write its epoch stays in elections, and can win them all while a healthy majority waits.",
        TERM,
        "            raise StorageError(error) from error\n",
        "            raise ConnectionLoss(None, str(error)) from error\n",
    ),
    mutant(
        "awaits-an-acknowledgement-that-has-arrived",
        "A leader disconnects healthy followers if no write follows the one that was in flight during a tick.",
        LEADER,
        "learner.acked_zxid >= awaited[0]",
        "learner.acked_zxid > awaited[0]",
    ),
    mutant(
        "does-not-send-pending-snapshots-after-a-commit",
        "A follower that needs a snapshot while a write is uncommitted does not receive it and times out.",
        LEADER,
        "self._complete_syncs() + self._send_snapshots() + admissions",
        "self._complete_syncs() + admissions",
    ),
    mutant(
        "skips-the-log-file-that-starts-at-the-truncation-point",
        "Uncommitted transactions survive a truncation to the first zxid of a log file.",
        REPLICA,
        "for first, name in log_files if first <= zxid), None)",
        "for first, name in log_files if first < zxid), None)",
    ),
    mutant(
        "never-releases-pending-bytes",
        "A follower stops responding on a client connection that has sent a total of 1 MiB of writes.",
        SERVERS,
        "            self._pending_bytes -= first.size\n",
        "",
    ),
    mutant(
        "does-not-cache-transactions-from-synchronization",
        "A server that caught up by DIFF and later leads omits those transactions when it synchronizes a follower.",
        TERM,
        "                self._replica.cache(effect.txn.zxid, database.storage.last_txn)\n",
        "                pass\n",
    ),
    mutant(
        "forgets-commits-before-up-to-date",
        "A follower ignores commits between NEW_LEADER and UP_TO_DATE, so its clients can hang until the next write.",
        FOLLOWER,
        "            self._committed_zxid = zxid\n",
        "",
    ),
    mutant(
        "doubles-the-resend-interval-without-a-limit",
        "After a long network partition heals, the election can be delayed for as long as the partition lasted.",
        ELECTION,
        "self._resend_s = min(self._resend_s * 2, MAX_RESEND_S)",
        "self._resend_s = self._resend_s * 2",
    ),
    mutant(
        "unregisters-the-replacement-election-connection",
        "Closing a replaced election connection unregisters its replacement, which then carries no further votes.",
        ELECTION_LINKS,
        "if self._links.get(server_id) is link:",
        "if server_id in self._links:",
    ),
    mutant(
        "counts-its-own-pause-as-silence",
        "A follower that is slow to install a snapshot treats its own pause as the leader's silence and disconnects.",
        PEER_LINK,
        "        if self._is_paused():\n            self._heard_at = trio.current_time()\n",
        "",
    ),
    mutant(
        "follows-an-unreachable-candidate-again",
        "A server that can send but cannot accept connections wins every election.",
        ELECTION,
        "        if notification.leader in self._avoided_until:\n",
        "        if False:\n",
    ),
    mutant(
        "counts-a-restored-directory",
        "A server that was restored from a backup forms a quorum with one that was down.",
        REPLICA,
        "self._is_outdated = self.is_copy",
        "self._is_outdated = False",
    ),
    mutant(
        "counts-a-replaced-directory",
        "A disk that was replaced and comes back forms a quorum with a server that was down.",
        IDENTITY,
        "later.excludes(voter.node_id, voter.directory_id)",
        "False",
    ),
    mutant(
        "omits-acls-from-the-digest",
        "A follower whose ACLs differ from the leader's passes the digest check and keeps enforcing the wrong ACLs.",
        DIGEST,
        "_STAT.pack(*node[2:10]) + acl))",
        "_STAT.pack(*node[2:10])))",
    ),
)
