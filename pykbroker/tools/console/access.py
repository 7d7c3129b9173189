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

Row = dict[str, Any]


def list_acls(cluster: Cluster, params: Params) -> Any:
    """List the ACLs that `matching_acls` finds for `search`, starting at index `from`.

    `user` selects the ACLs that apply to one user: its own, and those of all users.
    """
    user = params.text("user", "")
    try:
        acls = describe_acls(cluster, AclFilter())
    except CommandError as error:
        if error.code == ErrorCode.SECURITY_DISABLED:
            return page_of([], [], params) | {"has_authorizer": False}
        raise
    if user:
        acls = [each for each in acls if each.entry.principal in (f"User:{user}", ALL_USERS)]
    rows = [acl_row(each) | {"principal": each.entry.principal} for each in acls]
    return page_of(rows, matching_acls(rows, params.text("search", "").lower()), params) | {
        "has_authorizer": True
    }


def matching_acls(rows: list[Row], search: str) -> list[Row]:
    """Return the ACLs whose principal or resource name contains the text, and the wider ones that apply to those.

    These are the ACLs of all users for a principal, and the prefixes and `*` for a resource.
    """
    is_principal = any(search in row["principal"].lower() for row in rows)
    is_resource = not is_principal or any(search in row["name"].lower() for row in rows)

    def matches(row: Row) -> bool:
        name = row["name"].lower()
        covers_resource = search.startswith(name) if row["match"] == "prefix" else name == "*"
        return (
            search in name
            or search in row["principal"].lower()
            or (is_principal and row["principal"] == ALL_USERS)
            or (is_resource and covers_resource)
        )

    return [row for row in rows if matches(row)]


def list_users(cluster: Cluster, params: Params) -> Any:
    """List the SCRAM users whose name contains `search`, starting at index `from`."""
    rows: list[Row] = [
        {"name": name, "mechanisms": counts} for name, counts in describe_credentials(cluster).items()
    ]
    search = params.text("search", "").lower()
    matching = [row for row in rows if search in row["name"].lower()]
    return page_of(rows, matching, params)


def page_of(rows: list[Row], matching: list[Row], params: Params) -> Any:
    start = params.number("from", 0)
    return {"all": len(rows), "fitting": len(matching), "from": start, "rows": matching[start:][:MAX_ROWS]}
