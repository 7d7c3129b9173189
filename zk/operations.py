"""The write operations that a client can request. zk/preparation.py turns one into a transaction.

A version of -1 matches any version. Data of None is null, which differs from empty data.

The operations are named tuples, because frozen dataclasses take five times as long to define at startup. Tuples of different
classes can compare equal, so distinguish them by class.
"""

from __future__ import annotations

from typing import NamedTuple

from zk.data import MAX_PACKET_BYTES, OPEN_ACL_UNSAFE, Acl, check_path
from zk.errors import MultiError, RuntimeInconsistency, ZkError


class Create(NamedTuple):
    """Create a znode.

    Attributes:
        sequential: Append ten digits from the parent's counter to `path`.
        container: Delete the znode some time after its last child is deleted.
        ttl_ms: Delete the znode when it has no children and has not been modified for this long; 0 means never.
    """

    path: str
    data: bytes | None = None
    ephemeral: bool = False
    sequential: bool = False
    acl: tuple[Acl, ...] = OPEN_ACL_UNSAFE
    container: bool = False
    ttl_ms: int = 0


class Delete(NamedTuple):
    path: str
    version: int = -1


class SetData(NamedTuple):
    path: str
    data: bytes | None
    version: int = -1


class SetAcl(NamedTuple):
    """Replace a znode's ACL. `version` is compared with `Stat.aversion`."""

    path: str
    acl: tuple[Acl, ...]
    version: int = -1


class Check(NamedTuple):
    """Fail unless the znode exists and has this version."""

    path: str
    version: int = -1


class Multi(NamedTuple):
    """Apply all operations in order as one transaction, or none of them."""

    operations: tuple[Create | Delete | SetData | Check, ...]


class DeleteContainer(NamedTuple):
    """Delete a container or a TTL znode that has no children."""

    path: str


class CreateSession(NamedTuple):
    timeout_ms: int


class CloseSession(NamedTuple):
    """Close the session and delete its ephemeral znodes.

    Attributes:
        max_ephemerals: The maximum number of znodes to delete, or 0 for all. The rest remain until the next CloseSession.
    """

    max_ephemerals: int = 0


Step = Create | Delete | SetData | Check
Operation = Step | SetAcl | Multi | DeleteContainer | CreateSession | CloseSession


MAX_MULTI_BYTES = MAX_PACKET_BYTES - 1000
"""The limit for the operations of one multi, which leaves space for the headers."""

STEP_BYTES = 64
"""The maximum size of an operation without its path, data and ACL, in a request or in the log."""


def max_size(step: Step) -> int:
    """Return an upper bound for the size of an operation, in a request or in the log."""
    size = STEP_BYTES + len(step.path.encode())
    if isinstance(step, Create | SetData):
        size += len(step.data or b"")
    if isinstance(step, Create):
        size += sum(12 + len(each.scheme) + len(each.id.encode()) for each in step.acl)
    return size


def check_arguments(operation: Operation) -> None:
    """Validate paths as ZooKeeper's client does before it sends a request. Raise BadArguments or MultiError."""
    if isinstance(operation, Multi):
        for index, step in enumerate(operation.operations):
            try:
                check_arguments(step)
            except ZkError as error:
                rest = len(operation.operations) - index - 1
                raise MultiError(
                    index, error, [0] * index + [error.code] + [RuntimeInconsistency.code] * rest
                ) from error
    elif isinstance(operation, Create):
        check_path(operation.path + "1" if operation.sequential else operation.path)
    elif isinstance(operation, Delete | SetData | SetAcl | Check):
        check_path(operation.path)
