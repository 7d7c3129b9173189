"""The OAUTHBEARER settings of a listener, and those with which a broker authenticates to other brokers."""

from __future__ import annotations

import json
from base64 import b64encode, urlsafe_b64encode
from pathlib import Path
from typing import Any, cast

import pytest
import trio
import trio.testing

from pykbroker.base.machine.world import real_world
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.builtin_classes import UNSECURED_VALIDATOR_HANDLER
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.credentials.oauth_tokens import TokenClient, create_token_cache, read_token
from pykbroker.errors import ConfigError
from pykbroker.server.security.mechanisms import MechanismContext
from pykbroker.server.security.oauthbearer import prepare
from tests.support.clocks import NOW_MS, TrioClock
from tests.support.identity_provider import AUDIENCE, ISSUER, IdentityProvider

JWKS = "sasl.oauthbearer.jwks.endpoint.url"
KEYS = {
    JWKS: "https://idp.example/keys",
    "sasl.oauthbearer.expected.issuer": ISSUER,
    "sasl.oauthbearer.expected.audience": AUDIENCE,
}
TOKEN_ENDPOINT = "sasl.oauthbearer.token.endpoint.url"
MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"


def listener(settings: dict[str, str]) -> ListenerSettings:
    return ListenerSettings(BrokerConfig(settings), "EXT", "OAUTHBEARER")


def prepared(settings: dict[str, str], tasks: list[Any]) -> Any:
    """Prepare the mechanism with these settings, and add its background tasks to `tasks`."""
    unused = cast("Any", None)
    context = MechanismContext(
        "OAUTHBEARER", listener(settings), real_world(), unused, unused, unused, tasks.append
    )
    return prepare(context)


def started_tasks(settings: dict[str, str]) -> int:
    tasks: list[Any] = []
    prepared(settings, tasks)
    return len(tasks)


def test_jwks_issuer_and_audience_suffice() -> None:
    assert started_tasks(KEYS) == 1


@pytest.mark.parametrize(
    ("change", "fix"),
    [
        ({JWKS: ""}, "needs the public keys"),
        ({JWKS: "ftp://idp.example/keys"}, "https://HOST/PATH"),
        ({JWKS: "file:///not/there.json"}, "no such file"),
        ({"sasl.oauthbearer.expected.issuer": ""}, "allow.unverified.issuer=true"),
        ({"sasl.oauthbearer.expected.audience": ""}, "allow.unverified.audience=true"),
        ({"sasl.oauthbearer.sub.claim.name": " "}, "name of a claim"),
        (
            {"listener.name.ext.oauthbearer.sasl.server.callback.handler.class": "com.example.Mine"},
            "Java class",
        ),
    ],
    ids=str,
)
def test_insecure_or_invalid_settings_are_rejected(change: dict[str, str], fix: str) -> None:
    with pytest.raises(ConfigError, match=fix):
        started_tasks(KEYS | change)


def test_weaker_validation_needs_an_opt_in_and_warns(caplog: pytest.LogCaptureFixture) -> None:
    loose = {f"sasl.oauthbearer.allow.unverified.{each}": "true" for each in ("issuer", "audience")}
    assert started_tasks({JWKS: KEYS[JWKS]} | loose) == 1
    assert caplog.text.count("issued for other services") == 2
    assert started_tasks({"sasl.server.callback.handler.class": UNSECURED_VALIDATOR_HANDLER}) == 0
    assert "can authenticate as any user" in caplog.text


UNSIGNED = {"sasl.jaas.config": f'{MODULE} unsecuredLoginStringClaim_sub="unused";'}


@pytest.mark.parametrize("claim", ["issuer", "audience"])
@pytest.mark.parametrize(
    "enabling", [UNSIGNED, {"sasl.server.callback.handler.class": UNSECURED_VALIDATOR_HANDLER}]
)
def test_unsigned_tokens_are_refused_if_a_claim_is_required(enabling: dict[str, str], claim: str) -> None:
    name = f"sasl.oauthbearer.expected.{claim}"
    settings = enabling | {JWKS: "", name: KEYS[name]}
    with pytest.raises(ConfigError, match=rf"{name}=.*cannot be enforced"):
        started_tasks(settings)
    assert started_tasks(settings | {f"listener.name.ext.{name}": ""}) == 0


def test_unsigned_token_needs_no_issue_time() -> None:
    parts = {"alg": "none"}, {"sub": "alice", "exp": 2**40}
    token = "".join(f"{urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip('=')}." for part in parts)
    server = prepared(UNSIGNED, [])()
    assert server.step(TokenClient(token).initial_response()).principal.name == "alice"


# -- the broker as a client -------------------------------------------------------------------------------------------


def test_token_expiry_is_parsed() -> None:
    now_s = NOW_MS // 1000
    provider = IdentityProvider(lambda: now_s)
    token = provider.token("broker", exp=now_s + 100)
    assert read_token(f"{token}\n".encode(), NOW_MS, is_response=False) == (token, NOW_MS + 100_000)
    for encoding in ("utf-8-sig", "utf-16"):
        assert read_token(f"{token}\r\n".encode(encoding), NOW_MS, is_response=False)[0] == token
    without_expiry = provider.token("broker", exp=None)
    response = json.dumps({"access_token": without_expiry, "expires_in": 50}).encode()
    assert read_token(response, NOW_MS, is_response=True) == (without_expiry, NOW_MS + 50_000)
    with pytest.raises(OSError, match="has no expiry time"):
        read_token(without_expiry.encode(), NOW_MS, is_response=False)


@pytest.mark.parametrize("document", [b"", b"{}", b"[]", b"secret", b'{"access_token":7}', b"\xff", b"null"])
def test_invalid_token_is_not_revealed_in_the_error(document: bytes) -> None:
    for is_response in (True, False):
        with pytest.raises(OSError, match="is not a valid token") as rejected:
            read_token(document, NOW_MS, is_response)
        assert "secret" not in str(rejected.value)


async def test_token_file_is_reread_before_expiry(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    clock = TrioClock()
    provider = IdentityProvider(lambda: clock.now_ms() / 1000)
    file = tmp_path / "token"
    world = real_world()
    tokens = create_token_cache(
        listener({TOKEN_ENDPOINT: file.as_uri()}),
        type(world)(clock, world.files, world.network, world.threads),
    )

    async def current_token() -> str:
        return (await tokens.client()).initial_response().decode().split()[1].strip("\x01")

    with pytest.raises(OSError, match="failed to get a token from"):
        await current_token()
    await trio.sleep(1)
    file.write_text(old := provider.token("broker"))
    assert await current_token() == old
    file.write_text("damaged")
    await trio.sleep(500)  # The token lasts 600 s, and is refreshed after 480 s.
    assert await current_token() == old
    await trio.sleep(20)
    file.write_text(new := provider.token("broker"))
    assert await current_token() == new
    file.write_text(old)
    await trio.sleep(601)
    with pytest.raises(OSError, match="has expired"):
        await current_token()


@pytest.mark.parametrize(
    ("settings", "fix"),
    [
        ({}, "needs a token"),
        ({TOKEN_ENDPOINT: "https://idp.example/token"}, "needs client credentials"),
        (
            {TOKEN_ENDPOINT: "https://idp.example/token", "sasl.jaas.config": f'{MODULE} clientId="b";'},
            "needs client credentials",
        ),
    ],
    ids=["nothing", "no client", "no secret"],
)
def test_incomplete_client_settings_are_rejected(settings: dict[str, str], fix: str) -> None:
    with pytest.raises(ConfigError, match=fix):
        create_token_cache(listener(settings), real_world())


def test_secrets_are_hidden() -> None:
    jaas = f'{MODULE} clientId="b" clientSecret="planted" scope="s";'
    tokens = create_token_cache(
        listener({TOKEN_ENDPOINT: "https://idp.example/token?x=planted", "sasl.jaas.config": jaas}),
        real_world(),
    )
    assert "planted" not in repr(tokens._request)
    assert b64encode(b"b:planted").decode() not in repr(tokens._request)


def test_client_gets_the_reason_for_a_rejection() -> None:
    client = TokenClient("a.b.c")
    assert client.initial_response() == b"n,,\x01auth=Bearer a.b.c\x01\x01"
    assert client.evaluate_challenge(b'{"status":"invalid_token"}') == b"\x01"
    assert client.evaluate_challenge(b"") is None
