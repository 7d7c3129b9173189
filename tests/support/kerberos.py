"""Kerberos for tests: the marker that skips them without it, and the single steps of a GSSAPI exchange.

As a program, it prints a first token from a new realm, and copies that realm's keytab: python -m MODULE REALM KEYTAB
"""

from __future__ import annotations

import os
import shutil
import sys
from contextlib import closing

import pytest

from pykbroker.credentials.kerberos_library import missing_library
from pykbroker.errors import StartError
from pykbroker.testing.kdc import Kdc, find_programs
from tests.support.processes.socket_client import SocketClient


def missing_kerberos() -> str | None:
    try:
        find_programs()
    except StartError as error:
        return str(error)
    return missing_library()


MISSING = missing_kerberos()
needs_kerberos = pytest.mark.skipif(MISSING is not None, reason=MISSING or "")
if MISSING is None:
    import gssapi


def new_context(service: str = "kafka@localhost", is_mutual: bool = True):
    """Return a client's security context with the default credentials of this process."""
    flags = [gssapi.RequirementFlag.integrity, *[gssapi.RequirementFlag.mutual_authentication] * is_mutual]
    name = gssapi.Name(service, gssapi.NameType.hostbased_service)
    return gssapi.SecurityContext(name=name, usage="initiate", flags=flags)


def select_gssapi(address: str) -> SocketClient:
    host, port = address.split(":")
    client = SocketClient((host, int(port)))
    assert client.call("SaslHandshake", 1, mechanism="GSSAPI").error_code == 0
    return client


def send_token(client: SocketClient, token: bytes):
    return client.call("SaslAuthenticate", 1, auth_bytes=token)


def authenticate(client: SocketClient, context, choice: bytes = b"\1\0\0\0"):
    """Run the exchange with this choice of a security layer and authorization ID, and return the last response."""
    response = send_token(client, context.step())
    if not response.error_code and not context.complete:
        response = send_token(client, context.step(bytes(response.auth_bytes)) or b"")
    if response.error_code:
        return response
    assert context.unwrap(bytes(response.auth_bytes)).message == b"\1\1\0\0"
    return send_token(client, context.wrap(choice, False).message)


def print_token(realm: str, keytab: str) -> None:
    with closing(Kdc(realm, lifetime_s=86400)) as kdc:
        shutil.copy(kdc.add_service("service", "kafka/localhost"), keytab)
        kdc.add_user("alice", "secret")
        os.environ.update(kdc.variables("alice"))
        print(new_context().step().hex())


if __name__ == "__main__":
    print_token(*sys.argv[1:])
