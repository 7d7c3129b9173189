"""All message declarations, for tools and tests. The broker imports only the modules that it needs."""

from __future__ import annotations

from functools import cache
from importlib import import_module
from pkgutil import iter_modules

from wire.schema import Message

PACKAGES = ("wire.messages", "wire.stored")


@cache
def messages_by_name() -> dict[str, Message]:
    """Return all messages, sorted by name. The caller must not modify the result."""
    messages: dict[str, Message] = {}
    for package in PACKAGES:
        for module in iter_modules(import_module(package).__path__):
            for value in vars(import_module(f"{package}.{module.name}")).values():
                if isinstance(value, Message):
                    messages[value.name] = value
    return {name: messages[name] for name in sorted(messages)}


def all_messages() -> list[Message]:
    return list(messages_by_name().values())


@cache
def apis() -> dict[int, tuple[Message, Message]]:
    """Return (request, response) by API key, sorted. For a renamed API (key 74), use the one with later versions."""
    messages: dict[tuple[int | None, str], Message] = {}
    for message in all_messages():
        known = messages.get((message.key, message.kind))
        if known is None or known.versions.last < message.versions.last:
            messages[message.key, message.kind] = message
    keys = sorted(key for key, kind in messages if kind == "request" and key is not None)
    return {key: (messages[key, "request"], messages[key, "response"]) for key in keys}
