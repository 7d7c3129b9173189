"""A short seeded round of the fuzzer in fuzz.py."""

from __future__ import annotations

import json
from collections import Counter
from itertools import islice

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.registry.schemas import parse
from pykbroker.tools.registry.schemas.avro.schema import AvroSchema
from pykbroker.tools.registry.values.avro_reader import AvroReader
from tests.programs.fuzzing.registry import AVRO, http_cases, schema_cases
from tests.support.seeds import seeded_random


@pytest.mark.parametrize(("schema_type", "inputs"), [("AVRO", 600), ("JSON", 600), ("PROTOBUF", 100)])
def test_mutated_schemas_are_parsed_or_rejected(schema_type: str, inputs: int) -> None:
    outcomes = Counter(check() for _, check in islice(schema_cases(schema_type, seeded_random(4)), inputs))
    assert min(outcomes["accepted"], outcomes["rejected"]) > inputs / 10


def test_random_requests_get_no_server_error(kafka_broker: Broker) -> None:
    expected = {"200", "400", "404", "409", "422"}
    outcomes = Counter()
    # A conflict is rare, so some seeds need more requests to cause one.
    for _, check in islice(http_cases(kafka_broker.schema_registry_url, seeded_random(4)), 10_000):
        outcomes[check()] += 1
        if outcomes.total() >= 600 and outcomes.keys() >= expected:
            break
    assert outcomes.keys() >= expected


def test_random_avro_data_is_decoded_or_rejected() -> None:
    schema = parse("AVRO", json.dumps(AVRO))
    assert isinstance(schema, AvroSchema)
    rng = seeded_random(5)
    rejected = 0
    for _ in range(3000):
        data = bytes(rng.choice((0, 0, 2, 4, rng.randrange(256))) for _ in range(rng.randrange(40)))
        try:
            json.dumps(AvroReader(data).read(schema.root))
        except ValueError:
            rejected += 1
    assert 0 < rejected < 3000
