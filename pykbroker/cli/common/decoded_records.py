"""The `--schema-registry` option of the commands that print and write records, and the text of decoded records."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from pykbroker.base.text.terminal import CONTROL_CHARACTERS, escape_line
from pykbroker.cli.common.options import option
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.retries import TRANSFER_TIMEOUT_MS, polls
from pykbroker.tools.registry.values.client import RegistryClient
from pykbroker.tools.registry.values.exact_json import to_json
from pykbroker.tools.registry.values.serde import deserialize

if TYPE_CHECKING:
    Headers = Sequence[tuple[str, bytes | None]]

REGISTRY_VARIABLE = "PYKBROKER_SCHEMA_REGISTRY"


def schema_registry(help: str) -> Any:
    """Declare the option. A URL with a password belongs in the environment variable, since all users can see arguments."""
    return option("--schema-registry URL", help, envvar=REGISTRY_VARIABLE)


def registry_client(url: str | None) -> RegistryClient | None:
    """Return a client for the registry, or None without a URL."""
    if not url:
        return None
    try:
        return RegistryClient(url)
    except ValueError as error:
        raise CommandError(f"--schema-registry: {error}", 2) from None


def await_registry(registry: RegistryClient) -> None:
    """Wait for a registry that may be restarting with its broker, for as long as a record would wait for the broker.

    A development registry returns empty, and gives the old IDs to other schemas. So after an outage of all brokers, a
    producer calls this, and registers its schemas again.
    """
    if registry.is_available():
        return
    print_notice(f"Waiting for the schema registry {registry.name}.")
    for _ in polls(TRANSFER_TIMEOUT_MS):
        if registry.is_available():
            return


def decoded_text(source: RegistryClient, topic: str, part: str, data: bytes, headers: Headers) -> str | None:
    """Return a key or a value as one line of JSON, or None if it has no schema.

    Data that cannot be decoded is shown as bytes, followed by the reason.
    """
    result = deserialize(source, part, data, headers, f"{topic}-{part}")
    if result.schema_id is None:
        return None
    # Characters that control a terminal get JSON's escapes, so that `produce` can read the line.
    text = CONTROL_CHARACTERS.sub(
        lambda match: f"\\u{ord(match[0]):04x}", to_json(result.value, ensure_ascii=False)
    )
    return f"{text} (schema {result.schema_id}: {escape_line(result.error)})" if result.error else text


def decoded_fields(
    source: RegistryClient, topic: str, key: bytes | None, value: bytes | None, headers: Headers
) -> str:
    """Return the extra fields for a record's JSON line. The line keeps the bytes too, so that `import` can restore them."""
    fields: dict[str, Any] = {}
    for part, data in (("key", key), ("value", value)):
        result = deserialize(source, part, data, headers, f"{topic}-{part}")
        if result.error:
            fields[f"{part}_not_decoded"] = f"schema {result.schema_id}: {result.error}"
        elif result.schema_id is not None:
            fields[f"decoded_{part}"] = result.value
    return "".join(f', "{name}": {to_json(each)}' for name, each in fields.items())
