"""Tests of fetching an identity provider's documents: allowed URLs, size limits and timeouts."""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
import trio
import trustme

from pykbroker.base.machine.world import World, real_world
from pykbroker.base.web import url_fetch
from pykbroker.base.web.url_fetch import DocumentUrl, fetch_document, parse_body, parse_url
from pykbroker.credentials.provider_tls import provider_tls
from pykbroker.errors import ConfigError
from tests.support.seeds import seeded_world

URL = DocumentUrl("http", "localhost", 8080, "/keys?all=1")
HEAD = b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n"


@pytest.mark.parametrize(
    ("url", "parsed"),
    [
        (
            "https://idp.example/realms/a/keys?x=1",
            DocumentUrl("https", "idp.example", 443, "/realms/a/keys?x=1"),
        ),
        ("https://idp.example:8443", DocumentUrl("https", "idp.example", 8443, "/")),
        ("http://127.0.0.1:8080/keys", DocumentUrl("http", "127.0.0.1", 8080, "/keys")),
        ("http://[::1]/keys", DocumentUrl("http", "::1", 80, "/keys")),
        ("http://localhost/keys", DocumentUrl("http", "localhost", 80, "/keys")),
        ("file:///etc/kafka/my%20keys.json", DocumentUrl("file", "", 0, "/etc/kafka/my keys.json")),
    ],
)
def test_urls_are_parsed(url: str, parsed: DocumentUrl) -> None:
    assert parse_url("setting", url) == parsed


@pytest.mark.parametrize(
    "host", ["keycloak", "keycloak.auth.svc.cluster.local", "127.0.0.1.example", "134744072"]
)
def test_http_to_another_host_causes_a_warning(host: str, caplog: pytest.LogCaptureFixture) -> None:
    """Compose files and Kubernetes address identity providers in this way."""
    assert parse_url("setting", f"http://{host}:8080/certs") == DocumentUrl("http", host, 8080, "/certs")
    assert f"an attacker between this broker and {host} can authenticate as any user" in caplog.text


@pytest.mark.parametrize(
    ("url", "fix"),
    [
        ("https://name:secret@idp.example/keys", "is not supported"),
        ("https:///keys", "https://HOST/PATH"),
        ("https://idp.example:port/keys", "https://HOST/PATH"),
        ("ftp://idp.example/keys", "https://HOST/PATH"),
        ("/etc/kafka/jwks.json", "https://HOST/PATH"),
        ("file:jwks.json", "file:///PATH"),
        ("file://elsewhere/jwks.json", "file:///PATH"),
        ("https://idp.example/a b", "cannot contain spaces"),
        ("", "https://HOST/PATH"),
    ],
)
def test_invalid_url_is_rejected(url: str, fix: str) -> None:
    with pytest.raises(ConfigError, match=fix) as refused:
        parse_url("setting", url)
    assert "secret" not in str(refused.value)


# -- over a network ---------------------------------------------------------------------------------------------------


def fetch_from(reply: Callable[[trio.abc.Stream], Awaitable[None]]) -> bytes:
    """Fetch the document from an in-memory server that responds with `reply`, on virtual time."""
    world = seeded_world()

    async def serve(stream: trio.abc.Stream) -> None:
        async with stream:
            with suppress(trio.BrokenResourceError):
                await reply(stream)

    async def main() -> bytes | OSError:
        host = world.host("broker").world
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.serve_listeners, serve, [host.network.listen("localhost", 8080)])
            try:
                return await fetch_document(host, URL)
            except OSError as error:
                return error
            finally:
                nursery.cancel_scope.cancel()

    result = world.run(main)
    if isinstance(result, OSError):
        raise result
    return result


def sending(
    *pieces: bytes, pause_s: float = 0, stays_open: bool = False
) -> Callable[[trio.abc.Stream], Awaitable[None]]:
    """Return a handler that sends `pieces`. With `stays_open`, it does not close the connection afterward."""

    async def reply(stream: trio.abc.Stream) -> None:
        request = bytes(await stream.receive_some())
        assert request.startswith(b"GET /keys?all=1 HTTP/1.1\r\nHost: localhost:8080\r\n")
        assert b"\r\nUser-Agent: pykbroker\r\n" in request
        for piece in pieces:
            await stream.send_all(piece)
            await trio.sleep(pause_s)
        if stays_open:
            await trio.sleep_forever()

    return reply


@pytest.mark.parametrize(
    ("reply", "body"),
    [
        (sending(HEAD + b"keys", stays_open=True), b"keys"),
        (sending(*(bytes((each,)) for each in HEAD + b"keys"), pause_s=0.01, stays_open=True), b"keys"),
        (sending(b"HTTP/1.0 200 OK\r\n\r\n", b"ke", b"ys"), b"keys"),
        (
            sending(
                b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nkey\r",
                b"\n0",
                b"1\r\ns\r\n0",
                b"\r\n\r\n",
                stays_open=True,
            ),
            b"keys",
        ),
    ],
    ids=["in one piece", "byte by byte", "until the end", "in chunks"],
)
def test_response_body_is_read(reply: Callable[[trio.abc.Stream], Awaitable[None]], body: bytes) -> None:
    assert fetch_from(reply) == body


@pytest.mark.parametrize(
    ("reply", "reason"),
    [
        (sending(stays_open=True), "did not respond within 10 s"),
        (sending(*[b"H"] * 100, pause_s=1), "did not respond within 10 s"),
        (sending(HEAD + b"key"), "is truncated"),
        (sending(), "did not send a valid HTTP response"),
        (sending(b"SSH-2.0-OpenSSH\r\n\r\n"), "did not send a valid HTTP response"),
        (
            sending(b"HTTP/1.1 302 Found\r\nLocation: http://elsewhere/\r\nContent-Length: 0\r\n\r\n"),
            "status 302 Found; redirects are not followed, so configure http://elsewhere/",
        ),
        (sending(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n"), "status 404 Not Found"),
        (
            sending(b"HTTP/1.1 200 OK\r\n\r\n" + b"x" * url_fetch.MAX_DOCUMENT_BYTES),
            "larger than 1048576 bytes",
        ),
        (sending(b"HTTP/1.1 200 OK\r\nContent-Length: 99999999999\r\n\r\n", b"x"), "is truncated"),
    ],
    ids=[
        "silent",
        "a byte a second",
        "too short",
        "nothing",
        "another protocol",
        "redirect",
        "not found",
        "endless",
        "huge",
    ],
)
def test_bad_response_is_an_error(reply: Callable[[trio.abc.Stream], Awaitable[None]], reason: str) -> None:
    with pytest.raises(OSError, match=reason):
        fetch_from(reply)


def test_refused_connection_is_an_error() -> None:
    world = seeded_world()
    with pytest.raises(OSError, match="refused"):
        world.run(partial(fetch_document, world.host("broker").world, URL))


@pytest.mark.parametrize(
    ("variable", "value"),
    [
        ("HTTPS_PROXY", "http://user:secret@proxy.example:3128"),
        ("KAFKA_OPTS", "-Dhttps.proxyHost=proxy.example -Dhttps.proxyPassword=secret"),
    ],
)
def test_unreachable_provider_names_the_unused_proxy(variable, value, monkeypatch) -> None:
    monkeypatch.setenv(variable, value)
    advice = f"the proxy in .*{variable}.* is not used"
    world = seeded_world()
    with pytest.raises(OSError, match=f"refused.*{advice}") as refused:
        world.run(partial(fetch_document, world.host("broker").world, URL))
    assert "secret" not in str(refused.value)
    with pytest.raises(OSError, match=f"did not respond.*{advice}"):
        fetch_from(sending(stays_open=True))


def test_chunked_response_needs_its_last_chunk() -> None:
    head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
    assert parse_body(URL, head + b"4\r\nkeys\r\n0", at_eof=False) is None


def test_large_headers_are_accepted() -> None:
    head = b"HTTP/1.1 200 OK\r\nSet-Cookie: " + b"x" * 60_000
    assert fetch_from(sending(head, b"\r\n\r\nkeys", pause_s=0.01)) == b"keys"


def test_error_does_not_quote_a_malformed_response() -> None:
    with pytest.raises(OSError, match="did not send a valid HTTP response") as raised:
        fetch_from(sending(b'{"access_token": "secret"}\r\n\r\n'))
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize(
    "rest",
    [
        b"Transfer-Encoding: chunked\r\n" * 2 + b"\r\n4\r\nkeys\r\n0\r\n\r\n",
        b"Transfer-Encoding: identity\r\n\r\nkeys",
        b"Content-Type : application/json\r\n\r\nkeys",
        b"Content-Length: \r\n\r\nkeys",
    ],
)
def test_irregular_headers_are_accepted(rest: bytes) -> None:
    assert fetch_from(sending(b"HTTP/1.1 200 OK\r\n" + rest)) == b"keys"


# -- files and certificates -------------------------------------------------------------------------------------------


async def test_file_size_is_limited(tmp_path: Path) -> None:
    path = tmp_path / "keys.json"
    parsed = DocumentUrl("file", "", 0, str(path))
    path.write_bytes(b"keys")
    assert await fetch_document(real_world(), parsed) == b"keys"
    path.write_bytes(bytes(url_fetch.MAX_DOCUMENT_BYTES + 1))
    with pytest.raises(OSError, match="larger than"):
        await fetch_document(real_world(), parsed)
    path.unlink()
    with pytest.raises(FileNotFoundError):
        await fetch_document(real_world(), parsed)


@pytest.mark.parametrize("name", ["localhost", "elsewhere.example"])
async def test_server_certificate_is_verified(name: str, tmp_path: Path) -> None:
    """The certificate must be signed by a trusted CA and match the requested host."""
    authority = trustme.CA()
    own = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert(name).configure_cert(own)
    store = tmp_path / "ca.pem"
    authority.cert_pem.write_to_path(store)
    trust = provider_tls(
        "sasl.jaas.config", {"ssl.truststore.location": str(store), "ssl.truststore.type": "PEM"}
    )

    async def serve(stream: trio.SSLStream[trio.SocketStream]) -> None:
        with suppress(trio.BrokenResourceError):
            await stream.receive_some()
            await stream.send_all(HEAD + b"keys")

    async with trio.open_nursery() as nursery:
        (listener,) = await trio.open_ssl_over_tcp_listeners(0, own, host="127.0.0.1")
        port = listener.transport_listener.socket.getsockname()[1]
        nursery.start_soon(trio.serve_listeners, serve, [listener])
        world: World = real_world()
        parsed = DocumentUrl("https", "localhost", port, "/keys")
        if name == parsed.host:
            assert await fetch_document(world, parsed, trust=trust) == b"keys"
            with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
                await fetch_document(world, parsed)  # The system trust store lacks this CA.
        else:
            with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
                await fetch_document(world, parsed, trust=trust)
        nursery.cancel_scope.cancel()
