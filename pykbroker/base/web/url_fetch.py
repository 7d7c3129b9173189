"""Fetches a small document by URL: an identity provider's keys, or a token from it.

    file:///etc/kafka/jwks.json          a local file
    https://login.example.org/keys       the server's certificate must be trusted
    http://127.0.0.1:8080/keys           plain HTTP is allowed for loopback addresses
    http://keycloak:8080/keys            and, with a warning, for other hosts, such as a service in Kubernetes

URLs come only from the broker's startup settings, never from a request. The size and duration of a fetch are limited,
and it never blocks the event loop. Redirects are not followed, because they would let the server choose which host the
broker contacts. No proxy is used, so an error names the proxy settings that the operator may rely on.

Responses are parsed with http.client, because h11 rejects irregular headers that Java's client accepts.
"""

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Callable, Mapping
from http.client import HTTPException, HTTPResponse, IncompleteRead
from io import BytesIO
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import urlencode, urlsplit

import trio

from pykbroker.base.machine.resolver import lookup_in_time
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.paths import url_to_path
from pykbroker.errors import ConfigError, shorten

if TYPE_CHECKING:
    from ssl import SSLContext

    from pykbroker.base.machine.world import World

logger = get_logger(__name__)

MAX_DOCUMENT_BYTES = 1024 * 1024
FETCH_TIMEOUT_S = 10.0  # For the entire fetch.
RECEIVE_BYTES = 64 * 1024
DEFAULT_PORTS = {"https": 443, "http": 80}
OK = 200
USER_AGENT = "pykbroker"  # Web application firewalls block requests without one.
PROXY_VARIABLES = ("http_proxy", "https_proxy", "all_proxy")
JAVA_PROXY_OPTION = re.compile(r"-D(https?\.proxyHost|socksProxyHost)=\S")
TRUST_ADVICE = "; to trust a private CA, give the option ssl.truststore.location in sasl.jaas.config"


TrustFactory = Callable[[], "SSLContext"]
"""Creates the TLS context. It is called in a worker thread for each connection, because certificates change."""


class DocumentUrl(NamedTuple):
    """A parsed URL. `host` is empty for a file, and `target` is the path with its query string."""

    scheme: str
    host: str
    port: int
    target: str

    def __str__(self) -> str:
        if self.scheme == "file":
            return self.target
        return f"{self.scheme}://{authority(self)}{self.target.partition('?')[0]}"


def authority(url: DocumentUrl) -> str:
    host = f"[{url.host}]" if ":" in url.host else url.host
    return host if url.port == DEFAULT_PORTS[url.scheme] else f"{host}:{url.port}"


def parse_url(setting: str, url: str) -> DocumentUrl:
    """Parse and validate the URL in `setting`, or raise ConfigError."""

    def invalid(fix: str) -> ConfigError:
        without_query, _, query = url.partition("?")
        # The question mark may be part of a password.
        return ConfigError(setting, "[hidden]" if "@" in query else without_query.rpartition("@")[2], fix)

    try:
        parts = urlsplit(url.strip())
        host, port = parts.hostname or "", parts.port
    except ValueError as error:
        # A slash in a password ends the host, and the error then quotes the start of the password as the port.
        reason = "a user name or password in the URL is not supported" if "@" in url else error
        raise invalid(f"{reason}; give a URL such as https://HOST/PATH or file:///PATH") from None
    if parts.scheme == "file":
        path = url_to_path(parts.path)
        if host not in ("", "localhost") or not os.path.isabs(path):
            raise invalid("give a local file as file:///PATH")
        return DocumentUrl("file", "", 0, path)
    if parts.scheme not in DEFAULT_PORTS or not host or not (host + parts.path + parts.query).isascii():
        raise invalid("give a URL such as https://HOST/PATH or file:///PATH")
    if parts.username is not None:
        raise invalid("a user name or password in the URL is not supported; remove it")
    if any(character <= " " for character in parts.path + parts.query):
        raise invalid("a URL cannot contain spaces; write them as %20")
    if parts.scheme == "http":
        try:
            is_loopback = host == "localhost" or ip_address(host).is_loopback
        except ValueError:
            is_loopback = False
        if not is_loopback:
            logger.warning(
                "%s uses http: an attacker between this broker and %s can authenticate as any user; use https",
                setting,
                host,
            )
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return DocumentUrl(parts.scheme, host, port or DEFAULT_PORTS[parts.scheme], target)


async def fetch_document(
    world: World,
    url: DocumentUrl,
    form: Mapping[str, str] | None = None,
    headers: Mapping[str, str] | None = None,
    trust: TrustFactory | None = None,
    timeout_s: float = FETCH_TIMEOUT_S,
) -> bytes:
    """Return the document at `url`.

    Args:
        form: Form fields to send with POST. Without them, the request is a GET.
        trust: Creates the TLS context. The default uses the system's trust store.

    Raises:
        OSError: Its message gives the cause and never includes the document.
    """
    if url.scheme == "file":
        return await world.threads.run(read_file, url.target)
    try:
        with trio.fail_after(timeout_s):
            return await send_request(world, url, build_request(url, form, headers or {}), trust)
    except trio.TooSlowError:
        raise TimeoutError(f"{url} did not respond within {timeout_s:g} s{proxy_advice()}") from None
    except trio.BrokenResourceError as error:
        advice = TRUST_ADVICE if isinstance(error.__cause__, ssl.SSLCertVerificationError) else proxy_advice()
        raise OSError(f"{url}: the connection failed: {error.__cause__ or error}{advice}") from error


def proxy_advice() -> str:
    """Return a clause about the environment variables that name a proxy, if any. Their values may have passwords."""
    names = [
        name
        for name, value in sorted(os.environ.items())
        if (value and name.lower() in PROXY_VARIABLES) or JAVA_PROXY_OPTION.search(value)
    ]
    if not names:
        return ""
    return (
        f"; the proxy in {', '.join(names)} is not used, so allow a direct connection, or give a file:/// URL"
    )


def read_file(path: str) -> bytes:
    with open(path, "rb") as file:
        data = file.read(MAX_DOCUMENT_BYTES + 1)
    if len(data) > MAX_DOCUMENT_BYTES:
        raise OSError(f"{path} is larger than {MAX_DOCUMENT_BYTES} bytes")
    return data


def build_request(url: DocumentUrl, form: Mapping[str, str] | None, headers: Mapping[str, str]) -> bytes:
    body = b"" if form is None else urlencode(form).encode()
    lines = {
        "Host": authority(url),
        "User-Agent": USER_AGENT,
        "Accept": "application/json",
        "Connection": "close",
        **headers,
    }
    if form is not None:
        lines |= {"Content-Type": "application/x-www-form-urlencoded", "Content-Length": str(len(body))}
    head = "".join(f"{name}: {value}\r\n" for name, value in lines.items())
    return f"{'GET' if form is None else 'POST'} {url.target} HTTP/1.1\r\n{head}\r\n".encode() + body


async def send_request(world: World, url: DocumentUrl, request: bytes, trust: TrustFactory | None) -> bytes:
    try:
        # Without TLS, nothing would show that another host has taken over a remembered address.
        stream = await world.network.connect_to(await lookup_in_time(world.network, url.host), url.port)
    except OSError as error:
        raise OSError(f"{error}{proxy_advice()}") from error
    try:
        if url.scheme == "https":
            context = await world.threads.run(trust or system_trust_context)
            stream = trio.SSLStream(stream, context, server_hostname=url.host, https_compatible=True)
        await stream.send_all(request)
        received = bytearray()
        while True:
            piece = await stream.receive_some(RECEIVE_BYTES)
            received += piece
            if len(received) > MAX_DOCUMENT_BYTES:
                raise OSError(f"the response of {url} is larger than {MAX_DOCUMENT_BYTES} bytes")
            body = await world.threads.run(parse_body, url, bytes(received), not piece)
            if body is not None:
                return body
    finally:
        await trio.aclose_forcefully(stream)


def system_trust_context() -> SSLContext:
    """Return a context with the system's trust store. Loading it takes 20 ms."""
    return ssl.create_default_context()


class BufferSocket:
    """Presents received bytes to http.client as a socket."""

    def __init__(self, data: bytes) -> None:
        self._data = data

    def makefile(self, _mode: str) -> BytesIO:
        return BytesIO(self._data)


def parse_body(url: DocumentUrl, received: bytes, at_eof: bool) -> bytes | None:
    """Return the response's body, or None if it is still incomplete. Raise OSError for a bad response."""
    if b"\r\n\r\n" not in received and not at_eof:
        return None
    socket: Any = BufferSocket(received)
    response = HTTPResponse(socket)
    try:
        response.begin()
        if response.status != OK:
            location = response.getheader("Location", "").partition("?")[0]
            advice = (
                f"; redirects are not followed, so configure {shorten(location, 200)}" if location else ""
            )
            raise OSError(
                f"{url} responded with status {response.status} {shorten(response.reason, 80)}{advice}"
            )
        has_end = received.endswith(b"\r\n\r\n") if response.chunked else response.length is not None
        if not has_end and not at_eof:
            return None
        return response.read()
    except IncompleteRead:
        if at_eof:
            raise OSError(f"the response of {url} is truncated") from None
        return None
    except (HTTPException, ValueError) as error:
        # The error's message can quote the response, which can contain a token.
        raise OSError(f"{url} did not send a valid HTTP response: {type(error).__name__}") from None
