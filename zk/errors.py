"""ZooKeeper's errors, with the codes of KeeperException.Code.

Codes above -100 are system errors (connection, disk, arguments), and the others are API errors. Reply headers and ErrorTxns
carry only the code, and `from_code` turns it back into an exception.

Opening a directory raises `StoreOpenError` instead, because no session exists yet.
"""

from __future__ import annotations

from collections.abc import Sequence

OK = 0


class ZkError(Exception):
    """A failed operation. The base class itself is ZooKeeper's SystemError.

    Attributes:
        code: ZooKeeper's error code.
        path: The znode that the error concerns, or None.
    """

    code = -1

    def __init__(self, path: str | None = None, message: str | None = None) -> None:
        super().__init__(message or type(self).__name__ + (f" for {path}" if path is not None else ""))
        self.path = path


class StorageError(ZkError, OSError):
    """The transaction log could not be written, and the tree is unchanged. It is also an OSError with the errno."""

    code = -1

    def __init__(self, cause: OSError) -> None:
        OSError.__init__(self, cause.errno, cause.strerror or str(cause))
        self.path = None


class RuntimeInconsistency(ZkError):
    """The operation was not evaluated, because an earlier one in its multi failed."""

    code = -2


class DataInconsistency(ZkError):
    code = -3


class ConnectionLoss(ZkError):
    """The response was lost, so the operation may or may not have been executed."""

    code = -4


class MarshallingError(ZkError):
    code = -5


class Unimplemented(ZkError):
    code = -6


class OperationTimeout(ZkError):
    code = -7


class BadArguments(ZkError):
    """The path is invalid, or the operation is not allowed on this znode."""

    code = -8


class UnknownSession(ZkError):
    code = -12


class NoNode(ZkError):
    """The znode does not exist or, for a create, its parent does not."""

    code = -101


class NoAuth(ZkError):
    code = -102


class BadVersion(ZkError):
    """The znode does not have the expected version."""

    code = -103


class NoChildrenForEphemerals(ZkError):
    code = -108


class NodeExists(ZkError):
    code = -110


class NotEmpty(ZkError):
    """The znode to delete has children."""

    code = -111


class SessionExpired(ZkError):
    """The session has ended and its ephemeral znodes are deleted. No further operation in it succeeds."""

    code = -112


class InvalidCallback(ZkError):
    code = -113


class InvalidACL(ZkError):
    """The ACL is empty or too long, or has an invalid scheme or ID."""

    code = -114


class AuthFailed(ZkError):
    code = -115


class SessionMoved(ZkError):
    """Another connection has resumed the session."""

    code = -118


class NotReadOnly(ZkError):
    code = -119


class NoWatcher(ZkError):
    code = -121


class RequestTimeout(ZkError):
    code = -122


class AuthenticationRequired(ZkError):
    """The server requires authentication, and has closed the session (SESSIONCLOSEDREQUIRESASLAUTH)."""

    code = -124


class QuotaExceeded(ZkError):
    code = -125


class MultiError(ZkError):
    """A multi failed, so none of its operations was applied. Its code is that of the failed operation.

    Attributes:
        index: The position of the failed operation, from 0.
        error: Its error.
        results: ZooKeeper's code for each operation: 0 before the failed one, and RuntimeInconsistency's after it.
    """

    def __init__(self, index: int, error: ZkError, results: Sequence[int]) -> None:
        super().__init__(error.path, f"operation {index} of {len(results)}: {error}")
        self.code = error.code
        self.index = index
        self.error = error
        self.results = tuple(results)


_BY_CODE: dict[int, type[ZkError]] = {
    kind.code: kind
    for kind in ZkError.__subclasses__()
    if kind not in (StorageError, MultiError)  # Their constructors need more than a code.
}


def from_code(code: int, path: str | None = None) -> ZkError:
    """Return the exception for a nonzero code. An unknown code gives a plain ZkError with that code."""
    kind = _BY_CODE.get(code)
    if kind is not None:
        return kind(path)
    error = ZkError(path, f"ZooKeeper error {code}")
    error.code = code
    return error


class StoreOpenError(Exception):
    """A store's directory cannot be used. The message gives the cause and the fix."""


class DirectoryInUse(StoreOpenError):
    """Another process has the directory open."""


class ForeignDirectory(StoreOpenError):
    """The directory contains something other than a store, or does not match the configured log directory."""


class CorruptStore(StoreOpenError):
    """The files fail their checksums or contradict each other, in a way that a crash cannot cause."""
