"""The stand-in for `tr`. Like GNU's, it works on bytes, and its classes contain only ASCII characters."""

from __future__ import annotations

import re
import string

from pykbroker.testing.docker.containers.shell.system import (
    Call,
    decode,
    encode,
    parse_options,
    require_known,
)

CLASSES = {
    name: bytes(sorted(members.encode()))
    for name, members in {
        "alnum": string.digits + string.ascii_letters,
        "alpha": string.ascii_letters,
        "blank": " \t",
        "cntrl": "".join(map(chr, [*range(32), 127])),
        "digit": string.digits,
        "graph": string.digits + string.ascii_letters + string.punctuation,
        "lower": string.ascii_lowercase,
        "print": string.digits + string.ascii_letters + string.punctuation + " ",
        "punct": string.punctuation,
        "space": string.whitespace,
        "upper": string.ascii_uppercase,
        "xdigit": string.hexdigits,
    }.items()
}
CASES = ("lower", "upper")
ESCAPES = dict(zip(b"abfnrtv", b"\a\b\f\n\r\t\v", strict=True))
CHARACTER = rb"\\[0-3][0-7]{2}|\\[0-7]{1,2}|\\.|."
ELEMENT = re.compile(rb"\[:([a-z]+):\]|(%b)(?:-(%b))?" % (CHARACTER, CHARACTER), re.DOTALL)
OTHER_BRACKETS = re.compile(rb"\[(?:[:=]|(?:%b)\*).*\]" % CHARACTER, re.DOTALL)
"""Matches equivalence classes and repetitions, which are not supported, and malformed classes."""
MAX_SET_BYTES = 1000


def translate(call: Call) -> int:
    options, operands = parse_options(call, "d")
    has_late_option = options and call.arguments[0] != "-d"
    if len(operands) != (1 if options else 2) or "--" in call.arguments or has_late_option:
        raise call.unsupported()
    source, source_classes = _expand(call, operands[0])
    if options:
        table, deleted = None, source
    else:
        target, target_classes = _expand(call, operands[1])
        # The only use of a class in the second set is to change the case of the class at the same position.
        for start, name in target_classes.items():
            is_padding = start + len(CLASSES[name]) == len(target) < len(source)
            if {name, source_classes.get(start)} != {*CASES} or is_padding:
                raise call.unsupported()
        table, deleted = bytes.maketrans(source, target.ljust(len(source), target[-1:])[: len(source)]), b""
    for line in iter(call.streams.stdin.readline, ""):
        require_known("tr", [line])
        call.streams.stdout(decode(encode(line).translate(table, deleted)))
    return 0


def _expand(call: Call, operand: str) -> tuple[bytes, dict[int, str]]:
    """Return the members of a set, and the names of its classes by the index of their first member."""
    text, members, classes = encode(operand), b"", {}
    if not 0 < len(text) <= MAX_SET_BYTES:
        raise call.unsupported()
    for found in ELEMENT.finditer(text):
        if (name := decode(found[1] or b"")) in CLASSES:
            classes[len(members)] = name
            members += CLASSES[name]
        elif OTHER_BRACKETS.match(text, found.start()):
            raise call.unsupported()
        elif span := range(_byte(found[2]), _byte(found[3] or found[2]) + 1):
            members += bytes(span)
        else:
            raise call.unsupported()
    return members, classes


def _byte(character: bytes) -> int:
    if len(character) == 1:
        return character[0]
    return int(character[1:], 8) if character[1] in b"01234567" else ESCAPES.get(character[1], character[1])
