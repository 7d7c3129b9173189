"""Old releases of the Python clients work with a default broker, with TLS and with each SASL mechanism.

They need Python 3.10, so only `make test-old-clients` runs this file. Their wheels lack Kerberos.
"""

import json
import os
import subprocess

import pytest

from pykbroker.testing import Broker
from tests.programs.old_clients import scenario
from tests.support.paths import ROOT
from tests.support.waiting import DEADLINE_S

CODEC_PACKAGES = ("python-snappy==0.6.1", "lz4==4.3.2", "zstandard==0.21.0")
RELEASES = {
    "confluent-kafka==1.9.2": (),
    "confluent-kafka==2.3.0": (),
    "kafka-python==2.0.2": CODEC_PACKAGES,
    "aiokafka==0.8.1": ("kafka-python==2.0.2", "async-timeout==4.0.3", "packaging==23.2", *CODEC_PACKAGES),
}


@pytest.fixture(scope="module", params=RELEASES)
def release(request):
    return request.param


@pytest.fixture(scope="module")
def run_scenario(release):
    python = subprocess.check_output(["sh", ".ci/find_python.sh", "3.10"], cwd=ROOT, text=True).strip()
    target = ROOT / "build/old-clients" / release
    options = "--quiet", "--disable-pip-version-check", "--upgrade", "--no-deps", "--only-binary=:all:"
    subprocess.run(
        [python, "-m", "pip", "install", *options, "--target", target, release, *RELEASES[release]],
        check=True,
    )

    def run(broker, settings, **more):
        broker.create_topic("orders", partitions=2)
        given = {"settings": settings, "topic": "orders", "timeout_s": DEADLINE_S, **more}
        command = [python, scenario.__file__, release.partition("==")[0], json.dumps(given)]
        subprocess.run(
            command, env=os.environ | {"PYTHONPATH": str(target)}, check=True, timeout=2 * DEADLINE_S
        )
        assert [record.value for record in broker.records("orders")] == scenario.VALUES
        broker.wait_consumed("orders", "orders")

    return run


@pytest.mark.parametrize("codec", [None, "gzip", "snappy", "lz4", "zstd"])
def test_records_with_each_codec(run_scenario, codec):
    with Broker() as broker:
        run_scenario(broker, broker.client_settings(), codec=codec)


def test_administration_and_transactions_where_the_release_has_them(run_scenario, release):
    with Broker() as broker:
        has_transactions = not release.startswith("kafka-python")
        run_scenario(broker, broker.client_settings(), is_transactional=has_transactions, administers=True)


@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.parametrize("sasl", [None, "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"])
def test_authentication(run_scenario, sasl, tls):
    with Broker(sasl=sasl, tls=tls) as broker:
        run_scenario(broker, broker.client_settings())
