"""The check that tells lost metadata from a `zookeeper.connect` that points to the wrong store.

Metadata recovery is safe only in the store where the metadata used to be. In another store, the broker would fork its
cluster: it would lead partitions that others lead in the original, and on its return the records that it had acknowledged
would count as the latest. So startup fails instead. An operator who does want the new store runs `pykbroker recover`.

A standalone broker would fork too if the disk with its metadata and some of its logs is not mounted. The operator
gives that disk up by removing it from `log.dirs`.
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.config.image_variables import LOOPBACK
from pykbroker.core.cluster.znodes import CONTROLLER_EPOCH
from pykbroker.errors import ExitCode, StartError
from pykbroker.log.directories.metadata_copy import TRANSACTIONS, MetadataCopy
from zk.client import parse_connect

# Linux and Docker assign ephemeral ports from here up. Other systems start higher.
MIN_EPHEMERAL_PORT = 32768


def check_same_store(copy: MetadataCopy, servers: str, is_quorum: bool = False) -> None:
    """Raise StartError if the local copy has topics or configs, and comes from a different store.

    Call this after finding the metadata lost or outdated. `servers` is `zookeeper.connect`, or empty for an embedded
    store. With `is_quorum`, the broker has derived it from the quorum settings, and the operator never set it.
    """
    if not copy.znodes.keys() - {CONTROLLER_EPOCH} or not is_different_store(copy, servers):
        return
    current = f"zookeeper.connect={servers}" if servers else "zookeeper.connect is not set"
    previous = "in the broker itself"
    fix = "remove the setting"
    if copy.servers:
        previous = f"at {copy.servers}"
        fix = "use that address"
    guide = "`pykbroker manual migration`"
    precondition = ""
    if is_quorum:
        current = f"the controller quorum at {servers}"
        guide = "`pykbroker manual migration#from-zookeeper-to-a-quorum`"
        precondition = "start the voters with process.roles=controller and "
        if not copy.servers:
            fix = (
                "start this node as a voter with its former --data-dir, or log.dirs and metadata.log.dir,"
                " after stopping and emptying the other voters if they hold no data yet"
            )
    raise StartError(
        f"{current}: this store lacks the cluster's latest metadata, which was last {previous}; {fix}, or copy the metadata"
        f" here ({guide}). If it is lost, {precondition}run `pykbroker recover` with the same --data-dir, --config, --set"
        " and --zookeeper to rebuild it here",
        ExitCode.CONFIG,
    )


def check_no_disk_is_missing(copy: MetadataCopy, new_paths: Sequence[str]) -> None:
    """Raise StartError if a standalone broker has lost a log directory together with its topics or configs."""
    if new_paths and copy.znodes.keys() - {CONTROLLER_EPOCH}:
        raise StartError(
            f"log.dirs={','.join(new_paths)}: is empty, and the metadata is missing too; if a disk is not mounted, mount"
            " it. To give up its records, remove it from log.dirs, and empty it before you add it again",
            ExitCode.CONFIG,
        )


def is_different_store(copy: MetadataCopy, servers: str) -> bool:
    """Return whether `servers` names a different store than the one that the copy came from.

    An ensemble that has replaced some of its servers is the same store. So is a loopback address with an ephemeral port
    both times, because `pykbroker cluster` gets a new port at each start.
    """
    was_embedded = copy.count.kind == TRANSACTIONS
    is_embedded = not servers
    if was_embedded or is_embedded:
        return was_embedded != is_embedded
    if not copy.servers:
        return False  # An earlier pykbroker version did not record the address.
    try:
        (previous, previous_chroot), (current, chroot) = map(parse_connect, (copy.servers, servers))
    except ValueError:  # The recorded address is corrupt.
        return False
    is_same = {*previous} & {*current} or (
        any(map(is_ephemeral_loopback, previous)) and any(map(is_ephemeral_loopback, current))
    )
    return previous_chroot != chroot or not is_same


def is_ephemeral_loopback(server: tuple[str, int]) -> bool:
    host, port = server
    return host in LOOPBACK and port >= MIN_EPHEMERAL_PORT
