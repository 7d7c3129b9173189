"""Tests of EntityConfigs, the immutable mapping of user, client and broker configurations."""

from __future__ import annotations

import pytest

from pykbroker.core.cluster import entity_configs
from pykbroker.core.cluster.entity_configs import Config, EntityConfigs
from tests.support.cost_counters import at_most_lines, peak_bytes
from tests.support.seeds import seeded_random

NAMES = [f"users/{number}" for number in range(20)]


@pytest.mark.parametrize("seed", range(20))
def test_random_updates_match_a_dict(seed: int) -> None:
    random = seeded_random(seed)
    configs, expected = EntityConfigs(), dict[str, Config]()
    for _ in range(20):
        before, then = configs, expected
        for entity in random.choices(NAMES, k=5):
            config: Config = {"a": random.choice("12")} if random.random() < 0.7 else {}
            configs, expected = configs.with_config(entity, config), expected | {entity: config}
        expected = {entity: config for entity, config in expected.items() if config}
        assert configs == expected == EntityConfigs.of(expected.items())
        assert (list(configs), len(configs)) == (sorted(expected), len(expected))
        assert before == then  # The earlier version is unchanged.
        either = {**then, **expected}
        changed = {each: expected.get(each, {}) for each in either if expected.get(each) != then.get(each)}
        assert configs.changed_since(before) == changed


def test_update_and_diff_touch_few_entries() -> None:
    """A copy of all 50,000 would take more than a megabyte."""
    configs = EntityConfigs.of((f"users/{number}", {"a": "1"}) for number in range(50_000))
    assert peak_bytes(configs.with_config, "users/new", {"a": "1"}) < 100_000
    after = configs.with_config("users/new", {"a": "1"})
    with at_most_lines(5_000):
        assert after.changed_since(configs) == {"users/new": {"a": "1"}}


def test_equality_check_does_not_look_up_each_entry(monkeypatch: pytest.MonkeyPatch) -> None:
    """The controller compares the configurations for each broker after every change."""
    before = EntityConfigs.of((f"users/{number}", {"a": "1"}) for number in range(1000))
    after = before.with_config("users/new", {"a": "1"})
    again = after.with_config("users/new", {})
    monkeypatch.setattr(entity_configs, "bucket_of", None)  # A lookup would call this function.
    assert before != after
    assert before == again
