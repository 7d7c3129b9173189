"""Mutants of the metadata store and its client."""

from __future__ import annotations

from tests.simulation.mutants.bug import Bug, Edit

BUGS = (
    Bug(
        "misses-children-while-away",
        (),
        "Who comes back is not told that a znode has other children, unless its data changed.",
        (Edit("zk/requests.py", "node and node.pzxid > since", "node and node.mzxid > since"),),
    ),
    Bug(
        "leaves-the-ephemerals-of-a-snapshot",
        (),
        "Ephemeral znodes that stood in a snapshot outlive their session.",
        (
            Edit(
                "zk/tree.py",
                (
                    "            if node[9]:  # ephemeral_owner; indexing is faster, and this loop runs at every startup.\n"
                    "                self._index_owner(path, node.ephemeral_owner)\n"
                ),
                "",
            ),
        ),
    ),
    Bug(
        "syncs-only-the-latest-file",
        (),
        "A log file that was full before the sync began is not synced.",
        (Edit("zk/storage.py", "for file in (*(file for _, file in retired), log):", "for file in (log,):"),),
    ),
    Bug(
        "sends-a-write-again",
        (),
        "After a lost connection a client sends writes once more that may have been done.",
        (
            Edit(
                "zk/client_session.py",
                ("            if call.is_retriable:\n                resend.append(call)"),
                ("            if call.is_awaited:\n                resend.append(call)"),
            ),
        ),
    ),
    Bug(
        "checks-no-versions",
        (),
        "A transaction is done although a znode has another version than it was to have.",
        (
            Edit(
                "zk/preparation.py",
                "return CheckTxn(operation.path, _next_version(state.version, operation.version, operation.path))",
                "return CheckTxn(operation.path, state.version)",
            ),
        ),
    ),
    Bug(
        "goes-by-a-former-registration",
        (),
        "A registration that stands there is the one that the broker knows, also if the broker was interrupted.",
        (
            Edit(
                "pykbroker/server/cluster/membership.py",
                "if own is None or own.epoch != self._own_epoch():",
                "if own is None:",
            ),
        ),
    ),
    Bug(
        "compares-what-it-has-seen-since",
        (),
        "The servers know less than the broker has seen by the time of their answer, so they have lost the znodes.",
        (
            Edit(
                "pykbroker/server/cluster/ensemble_store.py",
                "await self._server_zxid() < seen",
                "await self._server_zxid() < self._client.last_zxid",
            ),
        ),
    ),
)
