"""Each usage error names the cause and the fix.

More are tested with their feature: addresses, TLS and SASL in test_unreachable.py, active groups in test_group.py,
unknown commands in test_doc_examples.py, and files in test_export.py.
"""

from __future__ import annotations

import shlex

import pytest
from click.testing import CliRunner

from pykbroker.cli.commands import commands
from pykbroker.cli.common.exit_codes import INTERRUPTED, run_reporting_errors
from pykbroker.errors import ExitCode, StartError
from pykbroker.testing import Broker
from pykbroker.tools.client.errors import no_response_error
from tests.support.cli.fixtures import Run

COMMAND_LINE_ERRORS = {
    "--bootstrap-server x:1": "Options go after the command, as in `pykbroker topic list --bootstrap-server ...`",
    "topics -b x:1": "Did you mean '--bootstrap-server'?",
    "topics --broker-list x:1": "Did you mean '--bootstrap-server'?",
    "topics --json": "Did you mean '--output json'?",
    "topics --bootstrap-server SASL://x:1": "leave out SASL://",
    "topics --bootstrap-server SSL://x:1": "--command-config FILE with security.protocol=SSL chooses TLS",
    "topics --bootstrap-server ::1:9092": "put an IPv6 address in brackets, as in [::1]:9092",
    "topics \N{EN DASH}bootstrap-server ::1:9092": "put an IPv6 address in brackets, as in [::1]:9092",
    "topics \N{EM DASH}bootstrap-server=::1:9092": "put an IPv6 address in brackets, as in [::1]:9092",
    "topics --bootstrap-server localhost:99999": "the highest port is 65535",
    "topics --command-config missing.properties": "missing.properties: No such file or directory",
    "serve server.properties": "Did you mean '--config server.properties'?",
    "zookeeper zoo.cfg": "Did you mean '--config zoo.cfg'?",
    "consume --topic orders": "Give TOPIC as an argument, without '--topic'.",
    "produce -t orders": "Give TOPIC as an argument, without '-t'.",
    "topic create --topic orders": "Give NAME as an argument, without '--topic'.",
    "group describe --group billing": "Give NAME as an argument, without '--group'.",
    "consume orders --offset 3": "Did you mean '--from'?",
    "consume orders --from-beginning": "Did you mean '--from beginning'?",
    "consume orders -n 5": "Did you mean '--max-messages'?",
    "consume orders --follow": "This command waits for new records by default.",
    "consume orders --group readers": "`pykbroker kafka-console-consumer --group NAME` consumes as a member",
    "group reset readers --to-earliest": "Did you mean '--to earliest'?",
    "kafka-topics --zookeeper localhost:2181 --list": "Connect to a broker instead of ZooKeeper: --bootstrap-server",
    "kafka-topics list": "Did you mean '--list'?",
    "kafka-topics --create orders": "Did you mean '--topic orders'?",
    "kafka-consumer-groups --describe readers": "Did you mean '--group readers'?",
    "fault add fail --api Produce": "Did you mean 'api=VALUE'?",
    "serve --port 9092": "Did you mean '--listen'?",
    "dev --listen 9092": "Did you mean '--port'? To listen on all interfaces, as in a container, give --set listeners=",
    "dev --port any": "'any' is not a valid integer.",
    "cluster three": "'three' is not a valid integer.",
    "start": "Did you mean 'pykbroker serve'?",
    "metrics": "Did you mean 'pykbroker serve --metrics'?",
    "zookeeper-server-start.sh -daemon zk.properties": "Did you mean 'pykbroker zookeeper --config FILE'?",
    "dump orders": "Did you mean 'pykbroker export'?",
}
"""These errors are detected without a broker."""

BROKER_ERRORS = {
    "topic create orders": "Topic 'orders' already exists (TOPIC_ALREADY_EXISTS); `pykbroker topic alter` changes it",
    "topic create 'my orders'": "characters other than ASCII alphanumerics",
    "topic create x --replicas 3": "only 1 broker(s) are registered",
    "topic create x --set retenton.ms=5": "nearest: retention.ms",
    "topic create x --set retention.ms=1h": "not a whole number; give -1 or more",
    "topic alter orders --partitions 1 --yes": "orders has 1 partition, and that number can only increase",
    "config set topic ordrs retention.ms=5": "topic ordrs does not exist; did you mean orders?",
    "config describe topic ordrs": "topic ordrs does not exist; did you mean orders?",
    "config describe orders": "Did you mean 'topic orders'?",
    "produce 'nu topic' x": "characters other than ASCII alphanumerics",
    "produce orders x --header source": "--header source: expected NAME=VALUE",
    "transactions describe shop": "`pykbroker transactions list` lists the transactional IDs",
    "reassign move orders --brokers 5": "broker 5 is not available; the live brokers are 0",
    "consume orders --from +5": "use -5 to count back from the end",
    "kafka-console-consumer --topic ordrs": "topic ordrs does not exist; did you mean orders?",
    "acl list": "set authorizer.class.name on the brokers to enable ACLs",
}


def test_invalid_command_line_names_the_cause(run_plain: Run) -> None:
    results = {words: run_plain(*shlex.split(words)) for words in COMMAND_LINE_ERRORS}
    assert not {
        words: done
        for words, done in results.items()
        if COMMAND_LINE_ERRORS[words] not in done.err or not done.code
    }


def test_options_are_accepted_before_the_subcommand(run: Run, broker: Broker) -> None:
    """Other tools take them there."""
    broker.create_topic("list")
    for words in (
        "--bootstrap-server {} topic list --output json",
        "topic --output=json --bootstrap-server {} list",
        "topic --bootstrap-server {} --output json",
        "--output json topic --bootstrap-server {} describe list",
    ):
        done = run(*words.format(broker.bootstrap_servers).split())
        assert (done.code, '"topic"' in done.out or '"name"' in done.out) == (0, True), (words, done)


@pytest.mark.slower
def test_broker_errors_name_the_cause(run: Run, broker: Broker) -> None:
    broker.create_topic("orders")
    results = {words: run(*shlex.split(words)) for words in BROKER_ERRORS}
    assert not {
        words: done
        for words, done in results.items()
        if BROKER_ERRORS[words] not in done.err or not done.code
    }
    assert run("config", "describe", "topics", "orders").code == 0
    too_large = run("produce", "orders", stdin=b"x" * 2_000_000)
    assert "the topic setting max.message.bytes limits the size of a batch" in too_large.err


def test_zookeeper_port_is_recognized() -> None:
    message = str(
        no_response_error(ConnectionResetError("closed"), "127.0.0.1:2181", "PLAINTEXT", is_first=True)
    )
    assert message == "127.0.0.1:2181: closed; 2181 is ZooKeeper's port, and brokers usually listen on 9092"


def test_errors_inside_exception_groups_set_the_exit_code(
    capsys: pytest.CaptureFixture[str],
) -> None:
    def exit_code_for(error: BaseException) -> int:
        def command() -> int:
            raise BaseExceptionGroup("outer", [BaseExceptionGroup("inner", [error])])

        return run_reporting_errors(command)

    assert exit_code_for(KeyboardInterrupt()) == INTERRUPTED
    assert exit_code_for(StartError("no server took us", ExitCode.TEMPFAIL)) == ExitCode.TEMPFAIL
    assert capsys.readouterr().err == "pykbroker: no server took us\n"


def test_list_of_scripts_has_complete_summaries() -> None:
    text = CliRunner().invoke(commands, ["--list-scripts"]).output
    assert "kafka-server-start" in text
    assert "..." not in text
