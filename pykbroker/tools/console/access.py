"""API handlers for the ACLs and the SCRAM users."""

from __future__ import annotations

from typing import Any

from pykbroker.core.security.acls import AclFilter
from pykbroker.tools.client.acl_requests import acl_row, describe_acls
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.credentials import describe_credentials
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.console.params import Params
from wire.errors import ErrorCode

MAX_ROWS = 200  # per response
ALL_USERS = "User:*"


def list_acls(cluster: Cluster, params: Params) -> Any:
    """List the ACLs whose principal or resource name contains `search`, starting at index `from`.

    `user` selects the ACLs that apply to one user: its own, and those of all users.
    """
    user = params.text("user", "")
    try:
        acls = describe_acls(cluster, AclFilter())
    except CommandError as error:
        if error.code == ErrorCode.SECURITY_DISABLED:
            return page_of([], params) | {"has_authorizer": False}
        raise
    if user:
        acls = [each for each in acls if each.entry.principal in (f"User:{user}", ALL_USERS)]
    rows = [acl_row(each) | {"principal": each.entry.principal} for each in acls]
    return page_of(rows, params, "principal", "name") | {"has_authorizer": True}


def list_users(cluster: Cluster, params: Params) -> Any:
    """List the SCRAM users whose name contains `search`, starting at index `from`."""
    rows = [{"name": name, "mechanisms": counts} for name, counts in describe_credentials(cluster).items()]
    return page_of(rows, params, "name")


def page_of(rows: list[dict[str, Any]], params: Params, *searched: str) -> Any:
    search = params.text("search", "").lower()
    start = params.number("from", 0)
    matching = [row for row in rows if any(search in row[field].lower() for field in searched)]
    return {"all": len(rows), "fitting": len(matching), "from": start, "rows": matching[start:][:MAX_ROWS]}
