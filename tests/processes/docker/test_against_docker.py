"""Generated API sequences get the responses and events that Docker Engine 26.1.5 gave."""

import gzip
import json

import pytest

from pykbroker.testing.docker.engine.session import Session
from tests.processes.docker.api_sequences import Engine, Generator
from tests.processes.docker.docker_answers import RECORDING, SEEDS, observations


@pytest.mark.slower
@pytest.mark.parametrize("seeds", [SEEDS[:16], SEEDS[16:]])
def test_sequences_have_dockers_results(session: Session, seeds: range) -> None:
    recorded = json.loads(gzip.decompress(RECORDING.read_bytes()))
    engine = Engine(session.variables["DOCKER_HOST"].removeprefix("unix://"))
    for seed in seeds:
        steps = [*Generator(seed).calls(), "events"]
        pairs = zip(observations(seed, engine.run(seed)), recorded[seed], strict=True)
        for (seen, expected), step in zip(pairs, steps, strict=False):
            assert seen == expected, f"seed {seed}: {step}"
