"""The `random` fixture, whose sequence depends on SEED and on the test's name."""

from __future__ import annotations

import zlib
from random import Random

import pytest

from tests.support.seeds import seeded_random


@pytest.fixture
def random(request: pytest.FixtureRequest) -> Random:
    return seeded_random(zlib.crc32(request.node.name.encode()))
