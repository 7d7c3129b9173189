"""`pykbroker run --kerberos` and `pykbroker dev --kerberos` serve clients in other processes."""

from __future__ import annotations

import re
import signal
import sys
from pathlib import Path

import pytest

from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import QUICK_START, ApacheKafka, jars, java_command
from tests.support.kerberos import needs_kerberos
from tests.support.paths import ROOT
from tests.support.processes.doc_examples import check_output
from tests.support.processes.process import PYKBROKER, ServerProcess
from tests.support.waiting import eventually

pytestmark = needs_kerberos

PRODUCER = """
import os
from kafka import KafkaProducer
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
producer = KafkaProducer(bootstrap_servers=servers, security_protocol="SASL_PLAINTEXT", sasl_mechanism="GSSAPI")
print(producer.send("orders", b"a book").get(60).offset, os.environ["PYKBROKER_KERBEROS_DIR"])
"""


def test_run_gives_the_command_a_ticket_and_removes_the_realm(tmp_path):
    options = "--kerberos", "--brokers", "2"
    offset, folder = (
        check_output(tmp_path, *PYKBROKER, "run", *options, "--", sys.executable, "-c", PRODUCER)
        .strip()
        .split(maxsplit=1)
    )
    assert offset == "0"
    eventually(lambda: not Path(folder).exists())


@pytest.mark.slower
def test_java_client_authenticates_as_the_second_user(tmp_path):
    try:
        java = java_command(jars(ApacheKafka.artifact), QUICK_START, "org.apache.kafka.tools.TopicCommand")
    except Unavailable as reason:
        pytest.skip(f"without the Java client: {reason}")
    script = '"$@" --bootstrap-server $KAFKA_BOOTSTRAP_SERVERS --command-config "$PYKBROKER_KERBEROS_DIR/bob.properties"'
    acls = "--set=authorizer.class.name=kafka.security.authorizer.AclAuthorizer", "--set=super.users=User:bob"
    command = "sh", "-c", script, "sh", *java, "--create", "--topic", "orders"
    assert "Created topic" in check_output(
        tmp_path, *PYKBROKER, "run", "--kerberos", "alice,bob", *acls, "--", *command
    )


def test_dev_prints_a_script_with_the_variables_and_leaves_nothing_after_kill(tmp_path):
    options = "--kerberos", "--port", "0", "--console", "0"
    with ServerProcess(tmp_path, *options, command="dev", default_options=False).start() as dev:
        script = re.search(r"Kerberos variables in (\S+)", dev.out)[1]
        command = *PYKBROKER, "topic", "create", "orders", "--bootstrap-server", dev.bootstrap
        check_output(tmp_path, "sh", "-c", f'. {script} && "$@"', "sh", *command)
        dev.signal(signal.SIGKILL)
    eventually(lambda: not Path(script).parent.exists())


@pytest.mark.slower
def test_conformance_suite_runs_its_kerberos_cases(tmp_path):
    cases = ROOT / "compat-tests/cases/behaviour/security/test_kerberos.py"
    script = '"$@" --bootstrap $KAFKA_BOOTSTRAP_SERVERS --command-config $PYKBROKER_COMMAND_CONFIG'
    command = (
        "sh",
        "-c",
        script,
        "sh",
        sys.executable,
        "-m",
        "pytest",
        "-q",
        "-p",
        "no:cacheprovider",
        str(cases),
    )
    output = check_output(
        ROOT, *PYKBROKER, "run", "--kerberos", "--set=connections.max.reauth.ms=3600000", "--", *command
    )
    assert re.search(r"^\d+ passed in ", output, re.MULTILINE), output
