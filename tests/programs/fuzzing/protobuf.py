"""Fuzz the Protobuf schema reader with mutated texts and descriptors.

The tests run a few hundred inputs. For a long run with limits on memory and on the CPU time:

    python -m tests.programs.fuzzing.protobuf SECONDS [FIRST_SEED]
"""

from __future__ import annotations

import base64
import itertools
import re
import sys
import time
from contextlib import suppress
from functools import cache
from random import Random

from pykbroker.tools.registry.schemas import InvalidSchema, Reference, Schema, parse
from pykbroker.tools.registry.schemas.protobuf.schema import ProtobufSchema
from tests.support.registry.protobuf_generator import OPTIONS_FILE, OPTIONS_PATH, FileGenerator

TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|\w+|\s+|.', re.DOTALL)
ODD_TOKENS = [
    *"-.\"'\\{}<>[]();,:=/\0\ud800",
    *(
        "/*",
        "//",
        "1e999",
        "1e+5",
        "9" * 5000,
        "0x",
        "-0",
        "nan",
        "2147483647",
        "-2147483648",
        "536870912",
        "max",
    ),
    *('"\\xff"', '"\\400"', '"\\ud800"', '"\\U00110000"', '""', "[]", "{}", "[[1]]", "[{}, [2]]", "a" * 600),
    *(
        "group",
        "map",
        "stream",
        "to",
        "optional",
        "required",
        "option",
        "message",
        "extend",
        "oneof",
        "reserved",
    ),
    *("default", "json_name", "features", "uninterpreted_option", "key", "value", "option map_entry = true;"),
]
MAX_CPU_SECONDS = 2
MAX_MEMORY = 1024**3


@cache
def references() -> tuple[Reference, ...]:
    return (Reference(OPTIONS_PATH, parse("PROTOBUF", OPTIONS_FILE)),)


def mutate_text(text: str, random: Random) -> str:
    tokens = TOKEN.findall(text)
    words = [index for index, token in enumerate(tokens) if token.isidentifier() or token.isdigit()]
    for _ in range(random.randint(1, 3)):
        # Replacing one word with another usually keeps the syntax valid, and so reaches the later stages.
        index = random.choice(words) if random.random() < 0.7 else random.randrange(len(tokens))
        tokens[index] = random.choice([random.choice(ODD_TOKENS), tokens[random.choice(words)], ""])
    return "".join(tokens)


def mutate_descriptor(schema: Schema, random: Random) -> str:
    data = bytearray(base64.b64decode(schema.serialized))
    for _ in range(random.randint(1, 3)):
        index = random.randrange(len(data))
        data[index] = random.choice(
            [0, 1, 0x7F, 0xFF, random.randrange(256), data[index] ^ 1 << random.randrange(8)]
        )
    return base64.b64encode(data).decode()


def check_input(source: str, original: Schema) -> bool:
    """Run every operation on an input, and return whether it was accepted. Only InvalidSchema may be raised."""
    try:
        schema = parse("PROTOBUF", source, references(), is_stored=True)
    except InvalidSchema:
        return False
    assert isinstance(schema, ProtobufSchema)
    stored = parse("PROTOBUF", schema.text, references(), is_stored=True)
    assert stored.text == schema.text
    texts = []
    with suppress(InvalidSchema):
        texts += [schema.with_map_syntax, schema.without_extensions, schema.normalized]
    for text in texts:  # Whatever the registry stores or returns, it can parse again.
        parse("PROTOBUF", text, references(), is_stored=True)
    with suppress(InvalidSchema):
        _ = schema.pool
    with suppress(InvalidSchema):
        for normalize in False, True:
            schema.equivalent_texts(normalize=normalize, for_lookup=True)
        assert schema.incompatibilities(stored) == []
        schema.incompatibilities(original)
        original.incompatibilities(schema)
    return True


def fuzz(seed: int, count: int) -> int:
    """Check `count` mutations of one generated file, and return how many were accepted."""
    random = Random(seed)
    text = OPTIONS_FILE if seed % 5 == 0 else FileGenerator(seed).file()
    original = parse("PROTOBUF", text, references())
    explicit_maps = parse("PROTOBUF", original.serialized, references()).text
    accepted = 0
    for _ in range(count):
        if random.random() < 0.4:
            source = mutate_descriptor(original, random)
        else:
            source = mutate_text(random.choice([text, explicit_maps]), random)
        accepted += check_input(source, original)
    return accepted


def main(seconds: int, first_seed: int = 0) -> None:
    if sys.platform != "win32":
        import resource

        resource.setrlimit(resource.RLIMIT_AS, (MAX_MEMORY, MAX_MEMORY))
    inputs, accepted, slowest = 0, 0, 0.0
    for seed in itertools.count(first_seed):
        start = time.process_time()
        if start > seconds:
            break
        try:
            accepted += fuzz(seed, 10)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
        inputs, slowest = inputs + 10, max(slowest, time.process_time() - start)
        assert slowest < MAX_CPU_SECONDS, f"seed {seed}"
    print(f"{inputs} inputs, {accepted} accepted; the slowest ten took {slowest:.2f} s of CPU time")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
