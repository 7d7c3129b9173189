"""The leader's processing of writes that followers forward for their clients (PrepRequestProcessor).

A failure also becomes a transaction, because the protocol has no other way to report it to the follower.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence

from wire.errors import WireError
from zk.access import Identity
from zk.database import Database
from zk.ensemble.packets import Request
from zk.ensemble.servers import QuorumServer
from zk.errors import MarshallingError, MultiError, SessionExpired, SessionMoved, StorageError, ZkError
from zk.expiry import monotonic_ms
from zk.jute import INT
from zk.operations import CloseSession, CreateSession, Multi, Operation
from zk.proto import Op
from zk.requests import HANDLERS, operation_of, read_steps
from zk.transactions import ErrorTxn, MultiTxn, OpCode, Txn


def process_forwarded(
    server: QuorumServer, request: Request, auth_info: Sequence[Identity], follower: object
) -> None:
    """Process a request like one of the leader's own clients, and raise StorageError if the log cannot be written."""
    database = server.database
    owners = server.owners
    session_id, cxid, op, _ = request
    try:
        operation = _parse_operation(request, server.limits.max_operations)
        if op == OpCode.CREATE_SESSION:
            owners[session_id] = follower
        elif session_id not in database.sessions:
            raise SessionExpired(None)
        elif owners.setdefault(session_id, follower) is not follower:
            raise SessionMoved(None)
        database.submit(operation, session_id, cxid, auth_info)
        if op == OpCode.CREATE_SESSION:
            database.sessions.touch(session_id, monotonic_ms())
            database.expiry.session_added()
    except StorageError:
        raise
    except MultiError as error:
        _log_failure(database, request, MultiTxn(tuple([ErrorTxn(code) for code in error.results])))
    except (WireError, struct.error):
        _log_failure(database, request, ErrorTxn(MarshallingError.code))
    except ZkError as error:
        _log_failure(database, request, ErrorTxn(error.code))


def _log_failure(database: Database, request: Request, body: MultiTxn | ErrorTxn) -> None:
    database.append_and_apply(
        Txn(request.session_id, request.cxid, database.tree.zxid + 1, database.now_ms(), body)
    )


def _parse_operation(request: Request, max_operations: int) -> Operation:
    op = request.op
    body = request.body
    if op == OpCode.CREATE_SESSION:
        return CreateSession(*INT.unpack_from(body))
    if op == OpCode.CLOSE_SESSION:
        return CloseSession()
    if op == Op.MULTI:
        return Multi(tuple([operation_of(*step) for step in read_steps(body, max_operations)]))
    message = HANDLERS[op].request if op in HANDLERS else None
    if message is None:
        raise WireError(f"a request of type {op} cannot be forwarded")
    operation = operation_of(op, message.parse(0, body, 0)[0])
    return Multi((operation,)) if op == Op.CHECK else operation
