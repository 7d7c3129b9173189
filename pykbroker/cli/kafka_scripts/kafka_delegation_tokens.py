from __future__ import annotations

from base64 import b64decode, b64encode
from binascii import Error as NoBase64
from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Any

from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.options import option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import parse_principal, print_rows, script
from pykbroker.tools.client.errors import CommandError, require_success
from wire.messages.create_delegation_token import CreatableRenewers, CreateDelegationTokenRequest
from wire.messages.describe_delegation_token import (
    DescribeDelegationTokenOwner,
    DescribeDelegationTokenRequest,
)
from wire.messages.expire_delegation_token import ExpireDelegationTokenRequest
from wire.messages.renew_delegation_token import RenewDelegationTokenRequest

HEADINGS = ["TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE"]
ERROR_SUBJECT = "delegation tokens"


@script(
    "pykbroker kafka-delegation-tokens --create --max-life-time-period -1 --command-config client.properties",
    "pykbroker kafka-delegation-tokens --describe --command-config client.properties",
    actions={
        "create": "Create a token for the authenticated user.",
        "renew": "Extend a token's expiry time.",
        "expire": "Expire a token now, or after a period.",
        "describe": "Show tokens.",
    },
)
def kafka_delegation_tokens(
    action: str,
    hmac: str | None = option("TEXT", "The token's HMAC, as --create prints it.", only_for="renew expire"),
    renewers: tuple[str, ...] = option(
        "--renewer-principal User:NAME", "Another principal that may renew the token.", only_for="create"
    ),
    owners: tuple[str, ...] = option("--owner-principal User:NAME", only_for="create describe"),
    max_lifetime_ms: int | None = option(
        "--max-life-time-period MS", "-1 uses delegation.token.max.lifetime.ms.", only_for="create"
    ),
    renew_period_ms: int | None = option(
        "--renew-time-period MS", "-1 uses delegation.token.expiry.time.ms.", only_for="renew"
    ),
    expiry_period_ms: int | None = option(
        "--expiry-time-period MS", "-1 expires the token now.", only_for="expire"
    ),
    cluster: Cluster = CLUSTER,
) -> None:
    """Manage delegation tokens."""
    if action == "create":
        if max_lifetime_ms is None:
            raise CommandError("--create needs --max-life-time-period MS; -1 uses the broker's limit")
        create_token(cluster, renewers, owners, max_lifetime_ms)
    elif action == "describe":
        print_tokens(describe_tokens(cluster, owners))
    else:
        period = renew_period_ms if action == "renew" else expiry_period_ms
        if hmac is None or period is None:
            raise CommandError(
                f"--{action} needs --hmac TEXT and --{'renew' if action == 'renew' else 'expiry'}-time-period MS"
            )
        until = set_expiry(cluster, action, decode_hmac(hmac), period)
        print_lines(f"Completed {action} operation. New expiry date : {format_date(until)}")


def create_token(
    cluster: Cluster, renewers: Sequence[str], owners: Sequence[str], max_lifetime_ms: int
) -> None:
    renewer_rows = [
        CreatableRenewers(principal_type=kind, principal_name=name)
        for kind, name in map(parse_principal, renewers)
    ]
    kind, name = parse_principal(owners[0]) if owners else (None, None)
    request = CreateDelegationTokenRequest(
        owner_principal_type=kind,
        owner_principal_name=name,
        renewers=renewer_rows,
        max_lifetime_ms=max_lifetime_ms,
    )
    response = cluster.send_to_controller(request, versions=(3 if owners else 1, 3))
    require_success(response, ERROR_SUBJECT)
    print_lines(f"Created delegation token with tokenId : {response.token_id}")
    print_tokens(each for each in describe_tokens(cluster, ()) if each.token_id == response.token_id)


def describe_tokens(cluster: Cluster, owners: Sequence[str]) -> Any:
    owner_filters = [
        DescribeDelegationTokenOwner(principal_type=kind, principal_name=name)
        for kind, name in map(parse_principal, owners)
    ]
    response = cluster.send(DescribeDelegationTokenRequest(owners=owner_filters or None))
    require_success(response, ERROR_SUBJECT)
    return response.tokens


def set_expiry(cluster: Cluster, action: str, secret: bytes, period_ms: int) -> int:
    """Renew or expire a token, and return its new expiry timestamp."""
    request: Any = ExpireDelegationTokenRequest(hmac=secret, expiry_time_period_ms=period_ms)
    if action == "renew":
        request = RenewDelegationTokenRequest(hmac=secret, renew_period_ms=period_ms)
    response = cluster.send_to_controller(request)
    require_success(response, ERROR_SUBJECT)
    return int(response.expiry_timestamp_ms)


def print_tokens(tokens: Iterable[Any]) -> None:
    rows = [
        [
            each.token_id,
            b64encode(each.hmac).decode(),
            f"{each.principal_type}:{each.principal_name}",
            f"{each.token_requester_principal_type}:{each.token_requester_principal_name}",
            ",".join(f"{renewer.principal_type}:{renewer.principal_name}" for renewer in each.renewers)
            or " ",
            *map(format_date, (each.issue_timestamp, each.expiry_timestamp, each.max_timestamp)),
        ]
        for each in tokens
    ]
    print_rows(HEADINGS, rows)


def format_date(time_ms: int) -> str:
    return datetime.fromtimestamp(time_ms / 1000).strftime("%Y-%m-%dT%H:%M")


def decode_hmac(text: str) -> bytes:
    try:
        return b64decode(text, validate=True)
    except NoBase64:
        raise CommandError("--hmac: the value is not Base64; use the HMAC that --create printed") from None
