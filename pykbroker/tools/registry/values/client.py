"""A client for any registry with Confluent's HTTP API, for the commands that read and write records.

    http://127.0.0.1:8081         https://user:password@registry.example.org/path

Schemas are cached by ID, since a registry never gives an ID to another schema. But a development registry that restarts
begins again at ID 1, so a caller that runs for long calls `forget_schemas` or `expire_schemas`. The latest version of a
subject is cached only briefly. So are failures, so that a thousand records do not each wait for a registry that is down.
"""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar
from urllib.parse import SplitResult, quote, unquote, urlsplit

from pykbroker.base.machine import system
from pykbroker.base.machine.clock import SystemClock
from pykbroker.errors import shorten
from pykbroker.tools.registry.names import context_prefix, qualify_with_parent
from pykbroker.tools.registry.schemas import InvalidSchema, Reference, Schema, parse
from pykbroker.tools.registry.values.write_rules import WriteRule, write_rules

if TYPE_CHECKING:
    from ssl import SSLContext

TIMEOUT_S = 10.0
MAX_RESPONSE_BYTES = 8 * 1024 * 1024
MAX_CACHED = 10_000
MAX_REFERENCE_DEPTH = 50
CACHE_TTL_MS = 5000
SUBJECT_NOT_FOUND = 40401
SCHEMA_NOT_FOUND = 40403
CONTENT_TYPE = "application/vnd.schemaregistry.v1+json"

T = TypeVar("T")
Document = dict[str, Any]


class SchemaUnavailable(ValueError):
    """The registry did not return a schema. `error_code` and `status` are those of its response, if there was one."""

    def __init__(self, message: str, error_code: object = None, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.error_code = error_code


class RegisteredSchema(NamedTuple):
    """A schema to write with, and the rules that apply in its subject."""

    id: int
    schema: Schema
    rules: tuple[WriteRule, ...] = ()


def schema_document(schema_type: str, text: str, references: Sequence[Mapping[str, Any]] = ()) -> Document:
    """Return the body of a request that registers or looks up a schema."""
    document: Document = {"schema": text} | ({"schemaType": schema_type} if schema_type != "AVRO" else {})
    return document | ({"references": references} if references else {})


def parse_registry_url(url: str) -> tuple[SplitResult, int | None]:
    """Return the parts and the port of a URL, or raise a ValueError that quotes none of it, since it may have a password."""
    has_scheme = "://" in url.partition("@")[0]
    try:
        parts = urlsplit(url.strip() if has_scheme else f"http://{url.strip()}")
        # A slash in the password ends the host, so that the rest of the password would be sent and printed as the path.
        is_valid = parts.scheme in ("http", "https") and parts.hostname and "@" not in parts.path
        if is_valid and not (parts.query or parts.fragment):
            return parts, parts.port
    except ValueError:
        pass  # The message of urllib quotes what it took for the host or the port.
    problem = "it is not the URL of a registry, such as http://127.0.0.1:8081"
    if "@" in url:
        problem += "; a user name and a password in it must be percent-encoded, for example / as %2F"
    raise ValueError(problem)


class RegistryClient:
    """The client of one registry. Its methods raise SchemaUnavailable.

    Args:
        url: The registry, with credentials for Basic authentication if it needs them.
        trust: The TLS context. By default the system's authorities are trusted.
        token: A bearer token.

    Raises:
        ValueError: The URL is invalid.
    """

    def __init__(self, url: str, trust: SSLContext | None = None, token: str = "") -> None:
        parts, self._port = parse_registry_url(url)
        self._url: SplitResult = parts
        self._headers = {"Accept": f"{CONTENT_TYPE}, application/json"}
        if token:
            self._headers["Authorization"] = f"Bearer {token}"
        elif parts.username is not None:
            credentials = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
            self._headers["Authorization"] = f"Basic {b64encode(credentials.encode()).decode()}"
        self._trust = trust
        self._clock = SystemClock()
        self._cache: dict[object, tuple[int, Any]] = {}
        """The time and the result of each lookup."""
        self._expired: dict[object, tuple[int, Any]] = {}
        self._failures: dict[object, tuple[int, str, object]] = {}
        """The time, the message and the error code of each failed lookup. The key None means that the registry is down."""

    @property
    def name(self) -> str:
        """The URL without credentials."""
        host = self._url.netloc.rpartition("@")[2]
        return f"{self._url.scheme}://{host}{self._url.path}".rstrip("/")

    def forget_schemas(self) -> None:
        """Start an empty cache. A copy of this client keeps its own."""
        self._cache = {}
        self._failures = {}

    def expire_schemas(self) -> None:
        """Look up each ID again, but keep decoding with its known schema for as long as the registry is down.

        A registry may start later than its broker. Until then, producers can use only the IDs that they already have.
        """
        self._expired |= self._cache
        self.forget_schemas()

    def is_available(self) -> bool:
        """Return whether the registry responds, other than with a server error."""
        try:
            self._request("/config")
        except SchemaUnavailable as error:
            return error.status is not None and error.status < HTTPStatus.INTERNAL_SERVER_ERROR
        return True

    def by_id(self, schema_id: int | str, subject: str | None = None) -> Schema:
        """Return the schema with an ID or a GUID.

        Each context has its own IDs. The registry takes the context in which `subject` has this ID, or else the default one.
        """
        path = id_path(schema_id, subject)
        try:
            return self._cached(path, lambda: self.parse(self.document_by_id(schema_id, subject)))
        except SchemaUnavailable as error:
            if path not in self._expired or error.error_code == SCHEMA_NOT_FOUND:
                raise
            schema: Schema = self._expired[path][1]
            return schema

    def document_by_id(self, schema_id: int | str, subject: str | None = None) -> Document:
        try:
            return self._request(id_path(schema_id, subject))
        except SchemaUnavailable as error:
            # The user may have access to the schema through another subject.
            if subject is None or error.status != HTTPStatus.FORBIDDEN:
                raise
            return self._request(id_path(schema_id, None))

    def latest(self, subject: str) -> RegisteredSchema:
        def load() -> RegisteredSchema:
            response = self._request(f"{subject_path(subject)}/versions/latest")
            return RegisteredSchema(
                self._number(response, "id"), self.parse(response), self._rules(subject, response)
            )

        return self._cached(("subject", subject), load)

    def subjects(self) -> list[str]:
        return [each for each in self._request_as(list, "/subjects") if isinstance(each, str)]

    def subjects_of(self, schema_id: int) -> list[str]:
        """Return the subjects that have the schema with this ID."""
        path = f"/schemas/ids/{schema_id}/subjects"
        names = self._cached(("subjects", schema_id), lambda: self._request_as(list, path))
        return [each for each in names if isinstance(each, str)]

    def versions_of(self, schema_id: int | str, subject: str) -> list[tuple[str, int]]:
        """Return the subjects and versions that have the schema of `by_id`, as far as the user may list them."""

        def load() -> list[tuple[str, int]]:
            try:
                ids = [(schema_id, subject)] if isinstance(schema_id, int) else self._ids_of_guid(schema_id)
                rows = [
                    row
                    for number, scope in ids
                    for row in self._request_as(list, id_path(number, scope, "/versions"))
                ]
                return sorted((str(row["subject"]), self._number(row, "version")) for row in rows)
            except SchemaUnavailable as error:
                if error.status not in (HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND):
                    raise
                return []
            except (TypeError, LookupError, AttributeError):
                raise SchemaUnavailable(f"the response of {self.name} has no valid versions") from None

        return self._cached(("versions", schema_id, subject), load)

    def _ids_of_guid(self, guid: str) -> list[tuple[int, str]]:
        """Return a schema's ID in each context that has it, with the prefix of that context."""
        rows = self._request_as(list, f"/schemas/guids/{guid}/ids")
        return [(self._number(row, "id"), context_prefix(row["context"])) for row in rows]

    def rules_of(self, document: Document, subjects: Iterable[str]) -> tuple[WriteRule, ...]:
        """Return the write rules that apply to the result of `document_by_id` in any of these subjects."""
        return tuple(sorted({rule for subject in subjects for rule in self._rules(subject, document)}))

    def versions(self, subject: str) -> list[int]:
        return [
            each
            for each in self._request_as(list, f"{subject_path(subject)}/versions")
            if isinstance(each, int)
        ]

    def document_of_version(self, subject: str, version: int) -> Document:
        return self._request(f"{subject_path(subject)}/versions/{version}")

    def compatibility(self, subject: str) -> str | None:
        """Return the compatibility level that applies to a subject, or None if the registry does not report it."""
        try:
            config = self._request(config_path(subject))
        except SchemaUnavailable:
            return None
        return str(config.get("compatibilityLevel") or "") or None

    def mode(self, subject: str) -> str | None:
        """Return the mode that applies to a subject, such as READONLY, or None if the registry does not report it."""
        try:
            response = self._request(f"/mode/{quote(subject, safe='')}?defaultToGlobal=true")
        except SchemaUnavailable:
            return None
        return str(response.get("mode") or "") or None

    def incompatibilities(self, subject: str, document: Document) -> list[str]:
        """Return the registry's reasons for rejecting a `schema_document` as the next version of a subject."""
        response = self._request(f"/compatibility{subject_path(subject)}/versions?verbose=true", document)
        if response.get("is_compatible") is True:
            return []
        messages = response.get("messages")
        reasons = [shorten(str(each), 300) for each in messages] if isinstance(messages, list) else []
        return reasons or ["the registry gives no reason"]

    def has_subject(self, subject: str) -> bool:
        try:
            self.latest(subject)
        except SchemaUnavailable as error:
            if error.error_code == SUBJECT_NOT_FOUND:
                return False
            raise
        return True

    def register(self, subject: str, document: Document, normalize: bool = False) -> RegisteredSchema:
        """Register a `schema_document`, unless the subject already has that schema."""
        response = self._request(f"{subject_path(subject)}/versions{'?normalize=true' * normalize}", document)
        return self._registered(subject, response, document, normalize)

    def look_up(self, subject: str, document: Document, normalize: bool = False) -> RegisteredSchema:
        """Find a `schema_document` among the versions of a subject."""
        response = self._request(f"{subject_path(subject)}{'?normalize=true' * normalize}", document)
        return self._registered(subject, response, document, normalize)

    def version_of(self, subject: str, document: Document) -> int:
        return self._number(self._request(subject_path(subject), document), "version")

    def _registered(
        self, subject: str, response: Document, document: Document, is_normalized: bool
    ) -> RegisteredSchema:
        schema_id = self._number(response, "id")
        # Message indexes refer to the stored schema, in which normalization may have changed the order.
        schema = self.by_id(schema_id) if is_normalized else self.parse(document)
        # The registry may have added rules, and older ones respond with only the ID.
        stored = response if "schema" in response else self.document_by_id(schema_id)
        return RegisteredSchema(schema_id, schema, self._rules(subject, stored))

    def _rules(self, subject: str, version: Document) -> tuple[WriteRule, ...]:
        """Return the write rules of a version, with those that its subject's config has gained since its registration."""
        try:
            config = self._request(config_path(subject))
        except SchemaUnavailable as error:
            # Confluent's serializers do not read the config, so a user who may write often has no access to it.
            if error.status not in (HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND):
                raise
            config = {}
        try:
            return write_rules(version, config)
        except ValueError as error:
            raise SchemaUnavailable(
                f"the rules of the subject {subject} are not understood: {error}"
            ) from None

    def _number(self, response: Document, field: str) -> int:
        number = response.get(field)
        if type(number) is not int or not 0 <= number < 2**32:
            raise SchemaUnavailable(f"the response of {self.name} has no valid {field}")
        return number

    def _cached(self, key: object, load: Callable[[], T]) -> T:
        """`key` is the path of an immutable resource, or a tuple for a result that may change."""
        now_ms = self._clock.monotonic_ms()
        if key in self._cache:
            loaded_ms, cached = self._cache[key]
            if not isinstance(key, tuple) or now_ms - loaded_ms < CACHE_TTL_MS:
                return cached  # type: ignore[no-any-return]
        for failed_ms, message, code in filter(None, (self._failures.get(key), self._failures.get(None))):
            if now_ms - failed_ms < CACHE_TTL_MS:
                raise SchemaUnavailable(message, code)
        if len(self._cache) + len(self._failures) > MAX_CACHED:
            self._cache.clear()
            self._failures.clear()
        try:
            result = load()
        except SchemaUnavailable as error:
            self._failures[key] = self._clock.monotonic_ms(), str(error), error.error_code
            raise
        self._cache[key] = now_ms, result
        return result

    def parse(self, document: Document, depth: int = 0) -> Schema:
        """Parse a `schema_document`, and fetch its references."""
        text = document.get("schema")
        if not isinstance(text, str):
            raise SchemaUnavailable(f"the response of {self.name} has no schema")
        if depth > MAX_REFERENCE_DEPTH:
            raise SchemaUnavailable(f"its references are nested more than {MAX_REFERENCE_DEPTH} levels deep")
        parent = str(document.get("subject") or "")
        try:
            paths = [
                (str(each["name"]), reference_path(each, parent)) for each in document.get("references") or ()
            ]
        except (TypeError, AttributeError, KeyError, ValueError, OverflowError):
            raise SchemaUnavailable(
                "each reference of a schema needs a name, a subject and a version"
            ) from None
        references = [
            Reference(name, self._cached(path, partial(self._load_reference, path, depth + 1)))
            for name, path in paths
        ]
        try:
            return parse(str(document.get("schemaType") or "AVRO"), text, references, is_stored=True)
        except InvalidSchema as error:
            raise SchemaUnavailable(str(error)) from None

    def _load_reference(self, path: str, depth: int) -> Schema:
        # Old records may need a soft-deleted version.
        return self.parse(self._request(f"{path}?deleted=true"), depth)

    def _request(self, path: str, body: Document | None = None) -> Document:
        return self._request_as(dict, path, body)

    def _request_as(self, kind: type[T], path: str, body: Document | None = None) -> T:
        """Send a GET, or with a body a POST, and return the response's JSON, which must be of this type."""
        host, http = self._url.hostname or "", system.http_client()
        connection = http.HTTPConnection(host, self._port, timeout=TIMEOUT_S)
        if self._url.scheme == "https":
            connection = http.HTTPSConnection(host, self._port, timeout=TIMEOUT_S, context=self._trust)
        try:
            method, data = ("GET", None) if body is None else ("POST", json.dumps(body))
            headers = self._headers | ({} if body is None else {"Content-Type": CONTENT_TYPE})
            connection.request(method, self._url.path.rstrip("/") + path, data, headers)
            response = connection.getresponse()
            received = response.read(MAX_RESPONSE_BYTES + 1)
        except (OSError, http.HTTPException) as error:
            message = f"cannot reach the schema registry {self.name}: {error}"
            self._failures[None] = self._clock.monotonic_ms(), message, None
            raise SchemaUnavailable(message) from None
        finally:
            connection.close()
        try:
            document = json.loads(received) if len(received) <= MAX_RESPONSE_BYTES else None
        except (ValueError, RecursionError):
            document = None
        if response.status == 401:
            if "Authorization" in self._headers:
                raise SchemaUnavailable(f"{self.name} rejected the credentials (status 401)", status=401)
            raise SchemaUnavailable(
                f"{self.name} requires authentication; use http://USER:PASSWORD@HOST:PORT", status=401
            )
        if response.status != 200 and isinstance(document, dict):
            message, code = shorten(str(document.get("message")), 300), document.get("error_code")
            if code == SUBJECT_NOT_FOUND and body is None:
                message += (
                    " Register a schema first, for example with `pykbroker produce --value-schema FILE`."
                )
            raise SchemaUnavailable(
                f"{self.name} returned status {response.status}: {message}", code, response.status
            )
        if response.status != 200 or not isinstance(document, kind):
            raise SchemaUnavailable(
                f"{self.name} returned status {response.status}, and is not a schema registry",
                status=response.status,
            )
        return document


def subject_path(subject: str) -> str:
    return f"/subjects/{quote(subject, safe='')}"


def id_path(schema_id: int | str, subject: str | None, resource: str = "") -> str:
    if isinstance(schema_id, str):
        # A GUID is the same in all contexts. The response names no subject whose context its references could inherit.
        return f"/schemas/guids/{schema_id}{resource}?referenceFormat=qualified"
    query = f"?subject={quote(subject, safe='')}" if subject else ""
    return f"/schemas/ids/{schema_id}{resource}{query}"


def reference_path(reference: Document, parent: str) -> str:
    """Return the path of a version that the subject `parent` refers to, by default in the parent's context."""
    subject = qualify_with_parent(parent, reference["subject"])
    return f"{subject_path(subject)}/versions/{int(reference['version'])}"


def config_path(subject: str) -> str:
    return f"/config/{quote(subject, safe='')}?defaultToGlobal=true"
