"""The settings that `pykbroker cluster` gives its brokers."""

import pytest

from pykbroker.cli.cluster.member import ClusterPlan
from pykbroker.cli.cluster.supervisor import share_state_variables
from pykbroker.config.loading import load
from pykbroker.core.controller.internal_topics import MIN_ISR_SETTINGS, REPLICATION_SETTINGS, min_isr


@pytest.mark.parametrize(
    ("brokers", "sets", "transactions", "share_groups"),
    [
        (1, [], 1, 1),
        (2, [], 2, 1),
        (3, [], 2, 2),
        (4, [], 2, 2),
        (3, ["share.coordinator.state.topic.replication.factor=2"], 2, 1),
        (3, ["share.coordinator.state.topic.min.isr=1"], 2, 1),
    ],
)
def test_settings_show_the_min_isr_that_the_internal_topics_get(brokers, sets, transactions, share_groups):
    plan = ClusterPlan(brokers, "127.0.0.1:0", "data", sets)
    config = load(environ=plan.environ() | share_state_variables(plan), sets=sets).config

    shown = [config.integer(setting) for setting in MIN_ISR_SETTINGS.values()]
    applied = [min_isr(name, config, config.integer(REPLICATION_SETTINGS[name])) for name in MIN_ISR_SETTINGS]
    assert shown == applied == [transactions, share_groups]
