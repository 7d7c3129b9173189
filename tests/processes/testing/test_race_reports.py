"""`pykbroker run` and pytest explain a failure that `--races` may have caused."""

import subprocess
import sys

import pytest

from tests.support.waiting import DEADLINE_S

pytest_plugins = ["pytester"]


MISSING_WAIT = """
from confluent_kafka.admin import AdminClient, NewTopic

def create_and_list(address):
    admin = AdminClient({"bootstrap.servers": address})
    admin.create_topics([NewTopic("orders", 1)])["orders"].result()
    assert "orders" in admin.list_topics().topics
"""
EXPLANATION = "Metadata for topic orders came * ms after the topic was created, before the broker knew it.*"


def test_pytest_option_explains_a_failure_and_the_marker_overrides_it(pytester: pytest.Pytester) -> None:
    pytester.makeini("[pytest]\nkafka_settings = pykbroker.races.delay.ms=10000")
    pytester.makepyfile(
        MISSING_WAIT
        + """
import pytest

def test_racing(kafka_broker):
    create_and_list(kafka_broker.bootstrap_servers)

@pytest.mark.kafka(races=False)
def test_exempt(kafka_broker):
    create_and_list(kafka_broker.bootstrap_servers)
"""
    )
    result = pytester.runpytest_subprocess("-p", "no:cacheprovider", "--kafka-races")
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["*- Kafka races -*", EXPLANATION, "FAILED *test_racing*"])


def test_run_explains_a_failure() -> None:
    program = MISSING_WAIT + "import os; create_and_list(os.environ['KAFKA_BOOTSTRAP_SERVERS'])"
    run = [sys.executable, "-m", "pykbroker", "run", "--races", "--set", "pykbroker.races.delay.ms=10000"]
    done = subprocess.run(
        [*run, "--", sys.executable, "-c", program], capture_output=True, text=True, timeout=DEADLINE_S
    )
    assert done.returncode == 1
    pytest.LineMatcher(done.stderr.splitlines()).fnmatch_lines(
        ["pykbroker: these requests saw *", f"  {EXPLANATION}"]
    )
