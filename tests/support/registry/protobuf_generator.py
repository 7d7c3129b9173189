"""Generate random .proto files that `protoc` accepts."""

from __future__ import annotations

import itertools

from tests.support.seeds import seeded_random

STRINGS = [
    '""',
    '"plain"',
    "'single' \"joined\"",
    r'"\a\t\n\\\'\""',
    '"größe ☃"',
    r'"\303\251\x41\0"',
    r'"\u00e9\U0001F600"',
]
FLOATS = ["0", "-0.0", "1.5", "-2e+10", "1E-7", ".25", "0.000123", "3.14159274", "1e30", "100", "inf", "-inf"]
SIGNED = ["0", "7", "-1", "0x7fffffff", "-2147483648", "017"]
VALUES = {
    **dict.fromkeys(("int32", "sint32", "sfixed32"), SIGNED),
    **dict.fromkeys(("int64", "sint64", "sfixed64"), (*SIGNED, "-9223372036854775808")),
    **dict.fromkeys(("uint32", "fixed32"), ("0", "4294967295")),
    **dict.fromkeys(("uint64", "fixed64"), ("1", "0xFFFFFFFFFFFFFFFF")),
    **dict.fromkeys(("float", "double"), FLOATS),
    "bool": ["true", "false"],
    "string": STRINGS,
    "bytes": [*STRINGS, r'"\377\x80"'],
}
TARGETS = ["File", "Message", "Field", "Oneof", "Enum", "EnumValue", "Service", "Method", "ExtensionRange"]
STANDARD_OPTIONS = {
    "File": [
        'java_package = "a.b"',
        "optimize_for = CODE_SIZE",
        'go_package = "a/b;c"',
        "java_multiple_files = true",
    ],
    "Field": ["deprecated = true", "debug_redact = false"],
    **{target: ["deprecated = true"] for target in ("Message", "Enum", "EnumValue", "Service", "Method")},
}
OPTIONS_PATH = "acme/options.proto"
OPTIONS_FILE = f"""
    syntax = "proto2"; package acme; import "google/protobuf/descriptor.proto"; import "google/protobuf/any.proto";
    enum Level {{ LOW = 0; HIGH = -1; }}
    message Rules {{
        {" ".join(f"optional {kind} a_{kind} = {number};" for number, kind in enumerate(VALUES, 1))}
        optional Level level = 20; optional Rules inner = 21; repeated Rules more = 22; repeated string tags = 23;
        repeated sint32 steps = 24 [packed = true]; repeated float weights = 25 [packed = true];
        map<string, int32> counts = 26; optional group Box = 27 {{ optional int32 size = 1; }}
        optional google.protobuf.Any any = 28; extensions 100 to max;
    }}
    extend Rules {{ optional string extra = 100; }}
""" + "".join(
    f"extend google.protobuf.{target}Options {{ optional Rules rules_{target} = 50000; "
    f"repeated string tag_{target} = 50001; optional double weight_{target} = 50002; }}"
    for target in TARGETS
)
"""Defines custom options of every type for every kind of declaration."""


class FileGenerator:
    def __init__(self, seed: int) -> None:
        self._random = seeded_random(seed)
        self._ids = itertools.count(1)
        self._is_proto3 = self._random.random() < 0.5
        self._package = f"acme.p{seed}"
        self._types = ["google.protobuf.Timestamp", "Rules"]

    def file(self) -> str:
        header = [
            'syntax = "proto3";' if self._is_proto3 else self._random.choice(['syntax = "proto2";', ""]),
            f"package {self._package}; // comment\n",
            f'import {self._random.choice(["", "public"])} "{OPTIONS_PATH}";',
            'import "google/protobuf/timestamp.proto";',
        ]
        body = [
            self._statements("File"),
            *(self._message(self._package, 0) for _ in range(2)),
            self._enum(self._package),
        ]
        method = f"rpc Get (stream Rules) returns (.acme.Rules) {{ {self._statements('Method')} }}"
        service = f"service Api {{ {self._statements('Service')} {method} rpc Put (Rules) returns (stream Rules); }}"
        return "\n".join([*header, *self._shuffled([*body, service])])

    def _shuffled(self, items: list[str]) -> list[str]:
        return self._random.sample(items, len(items))

    def _some(self, items: list[str], at_most: int = 2) -> list[str]:
        return self._random.sample(items, self._random.randint(0, min(at_most, len(items))))

    def _message(self, scope: str, depth: int) -> str:
        name = f"M{next(self._ids)}"
        scope = f"{scope}.{name}"
        self._types.append(self._random.choice([f".{scope}", scope, scope.removeprefix("acme.")]))
        members = [self._message(scope, depth + 1) for _ in range(self._random.randint(0, 2 - depth))]
        members += [self._enum(scope), self._statements("Message"), "/* comment */;"]
        members += [self._labeled_field() for _ in range(self._random.randint(0, 4))]
        members += self._some(
            ["reserved 9001, 9000;", "reserved 9010 to 9010, 9020 to 9030;", 'reserved "b", "a";']
        )
        key, value = (
            self._random.choice(["string", "int64", "bool"]),
            self._random.choice([*VALUES, *self._types]),
        )
        optional = [
            f"oneof o{next(self._ids)} {{ {self._statements('Oneof')} {self._field()} {self._field()} }}",
            f"map<{key}, {value}> by_key_{next(self._ids)} = {next(self._ids)} {self._bracketed('Field')};",
        ]
        if not self._is_proto3:
            optional += [
                f"extensions 20000 to max, 10000 {self._bracketed('ExtensionRange')};",
                f"repeated group G{next(self._ids)} = {next(self._ids)} {{ {self._labeled_field()} }}",
            ]
        return f"message {name} {{ {' '.join(self._shuffled(members + self._some(optional, 4)))} }}"

    def _labeled_field(self) -> str:
        label = self._random.choice(["optional", "repeated", "" if self._is_proto3 else "required"])
        return f"{label} {self._field(has_default=label != 'repeated' and not self._is_proto3)}"

    def _field(self, has_default: bool = False) -> str:
        kind, number = self._random.choice([*VALUES, *self._types]), next(self._ids)
        special = [self._random.choice([f'json_name = "field{number}"', f'json_name = "other_{number}"'])]
        if has_default and kind in VALUES:
            special.append(f"default = {self._random.choice(VALUES[kind])}")
        literal = self._random.choice(["{}", "0x{:x}", "0{:o}"]).format(number)
        return f"{kind} field_{number} = {literal} {self._bracketed('Field', self._some(special))};"

    def _enum(self, scope: str) -> str:
        name = f"E{next(self._ids)}"
        self._types.append(f"{scope}.{name}")
        values = [f"{name}_V{number} = {number} {self._bracketed('EnumValue')};" for number in (0, 5, 2)]
        reserved = self._some(["reserved -9 to -3;", "reserved 100 to max;", "reserved 'OLD';"])
        return f"enum {name} {{ {self._statements('Enum')} {' '.join(values + reserved)} }}"

    def _statements(self, target: str) -> str:
        return " ".join(f"option {each};" for each in self._options(target))

    def _bracketed(self, target: str, extra: list[str] | None = None) -> str:
        options = self._shuffled(self._options(target) + (extra or []))
        return f"[{', '.join(options)}]" if options else ""

    def _options(self, target: str) -> list[str]:
        if self._random.random() < 0.6:
            return []
        rules = f"({self._random.choice(['', 'acme.', '.acme.'])}rules_{target})"
        if self._random.random() < 0.5:
            custom = [f"{rules} = {self._rules(0)}"]
        else:
            paths = [
                "level = HIGH",
                "inner.a_bool = true",
                "inner.a_int32 = -3",
                "(extra) = 'x'",
                "tags = 'a'",
                "tags = 'b'",
            ]
            custom = [f"{rules}.{each}" for each in self._some(paths, 4)]
        simple = [f"(tag_{target}) = {each}" for each in self._some(STRINGS)]
        simple += [f"(weight_{target}) = {each}" for each in self._some(FLOATS, 1)]
        return self._shuffled(custom + simple + self._some(STANDARD_OPTIONS.get(target, [])))

    def _rules(self, depth: int) -> str:
        entries = [f"a_{kind}: {self._random.choice(VALUES[kind])}" for kind in self._some([*VALUES], 3)]
        entries += self._some(
            [
                *(
                    "level: HIGH",
                    "tags: ['a', 'a']",
                    "tags: 'c'",
                    "tags: []",
                    "steps: [-1, 2]",
                    "weights: [0.1]",
                ),
                *("counts { key: 'k' value: 1 }", "Box < size: 3 >", "[acme.extra]: 'e'"),
                "any { [type.googleapis.com/acme.Rules] { level: LOW } }",
            ]
        )
        if depth < 2:
            entries += self._some(
                [f"inner {self._rules(depth + 1)}", f"more: [{self._rules(depth + 1)}, {{}}]"], 1
            )
        return f"{{ {self._random.choice([' ', ', ', '; ']).join(self._shuffled(entries))} }}"
