"""Subject names and contexts (Confluent's QualifiedSubject).

A subject can be qualified with a context: `:.shop:orders-value` is the subject `orders-value` in the context `.shop`. The
default context `.` is omitted. For configs and modes, a context on its own (`:.shop:`) stands for all of its subjects,
and the context `.__GLOBAL` stands for all contexts.
"""

from __future__ import annotations

from typing import NamedTuple

DEFAULT_CONTEXT = "."
GLOBAL_CONTEXT = ".__GLOBAL"
CONTEXT_WILDCARD = ":*:"
"""A subject prefix that starts with this matches in every context."""
RESERVED_SUBJECTS = ("__GLOBAL", "__EMPTY")


class QualifiedSubject(NamedTuple):
    context: str
    subject: str

    def __str__(self) -> str:
        return context_prefix(self.context) + self.subject


def context_prefix(context: str) -> str:
    return "" if context == DEFAULT_CONTEXT else f":{context}:"


def parse_subject(name: str) -> QualifiedSubject:
    if name.startswith(":."):
        context, _, subject = name[1:].partition(":")
        return QualifiedSubject(context, subject)
    return QualifiedSubject(DEFAULT_CONTEXT, name)


def normalize_subject(name: str) -> str:
    """Return the canonical spelling of a name: `:.:orders` becomes `orders`."""
    return str(parse_subject(name))


def context_of(name: str) -> str:
    return parse_subject(name).context


def qualify_with_parent(parent: str, name: str) -> str:
    """Qualify a name that the subject `parent` uses. A name without a context is in the parent's context."""
    context, subject = parse_subject(name)
    return str(QualifiedSubject(context if context != DEFAULT_CONTEXT else context_of(parent), subject))


def parse_context(text: str) -> str:
    """Return the context that `shop`, `.shop` or `:.shop:` names. Raise ValueError if the name is invalid."""
    bare = text.removeprefix(":").removesuffix(":")
    if ":" in bare:
        raise ValueError(f"Invalid context {text[:100]!r}: a context name cannot contain a colon")
    return bare if bare.startswith(".") else f".{bare}"


def is_valid_subject(name: str, allow_global_context: bool = False) -> bool:
    context, subject = parse_subject(name)
    has_control_character = any(ord(character) < 32 or 127 <= ord(character) < 160 for character in name)
    is_reserved = subject in RESERVED_SUBJECTS or (context == GLOBAL_CONTEXT and not allow_global_context)
    return not has_control_character and not is_reserved


def is_in_scope(name: str, scope: str | None) -> bool:
    """Return whether `scope` is the subject itself, its context, the global context, or None for everything."""
    if scope is None:
        return True
    context, subject = parse_subject(scope)
    return name == scope or (not subject and context in (GLOBAL_CONTEXT, context_of(name)))
