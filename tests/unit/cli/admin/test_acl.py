"""`pykbroker acl`, on a broker with an authorizer."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pykbroker.testing import Broker
from tests.support.cli.fixtures import Run

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


@pytest.fixture(scope="module")
def module_broker() -> Iterator[Broker]:
    """A broker with an authorizer, on which unauthenticated clients are super users."""
    with Broker(AUTHORIZER) as broker:
        yield broker


def rules(run: Run) -> list[str]:
    """Return one line per ACL, without the table header."""
    return [" ".join(line.split()) for line in run("acl", "list").out.splitlines()[1:]]


def test_acls_are_added_listed_and_removed(run: Run) -> None:
    assert run("acls").out == "No matching ACLs.\n"
    run("acl", "allow", "reader", "read", "describe", "--topic", "orders", "--group", "reports", "--prefix")
    run("acl", "deny", "User:reader", "write", "--topic", "*", "--host", "10.0.0.1")
    run("acl", "allow", "CN=client", "all", "--cluster")
    assert rules(run) == [
        "reader deny write topic * literal 10.0.0.1",
        "reader allow read topic orders prefix *",
        "reader allow describe topic orders prefix *",
        "reader allow read group reports prefix *",
        "reader allow describe group reports prefix *",
        "CN=client allow all cluster kafka-cluster literal *",
    ]
    assert len(run("acl", "list", "--topic", "orders-of-today", "--output", "json").json) == 3
    assert len(run("acl", "list", "--user", "CN=client", "--output", "json").json) == 1
    done = run("acl", "remove", "reader", "read")
    assert "This removes 2 ACLs. Continue?" in done.err
    assert len(rules(run)) == 6, "the removal was not confirmed"
    run("acl", "remove", "reader", "read", "--topic", "orders", "--prefix", "--yes")
    run("acl", "remove", "reader", "write", "--yes")
    assert len(rules(run)) == 4
    run("acl", "remove", "reader", "--yes")
    run("acl", "remove", "CN=client", "--yes")
    assert not rules(run)


def test_list_of_a_user_mentions_the_acls_of_all_users(run: Run) -> None:
    run("acl", "allow", "*", "read", "--topic", "orders")
    done = run("acl", "list", "--user", "reader", "--output", "json")
    assert done.json == []
    assert "reader also has the 1 ACL of all users" in done.err
    assert not run("acl", "list", "--user", "reader", "--topic", "payments").err
    assert not run("acl", "list", "--user", "*").err
    run("acl", "remove", "*", "--yes")


def test_usage_errors_name_the_cause(run: Run) -> None:
    bad_commands = {
        "acl allow reader --topic orders": "give an operation after reader: all, read, write",
        "acl allow reader read": "give a resource: --topic, --group, --transactional-id or --cluster",
        "acl remove reader --yes": "User:reader has no matching ACL",
        "acl grant reader read --topic orders": "Did you mean 'pykbroker acl allow'?",
    }
    for words, said in bad_commands.items():
        done = run(*words.split())
        assert done.code in (1, 2), words
        assert said in done.err, words


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["reader", "read", "--topic", "orders", "--host", "localhost"], "'localhost' is not an IP address"),
        (["reader", "read", "--topic", "orders", "--host", "10.0.0.0/x"], "is not a valid network"),
        (["", "read", "--topic", "orders"], "give a user name"),
        (["User: ", "read", "--topic", "orders"], "give a user name"),
    ],
)
def test_deny_rule_that_could_never_match_is_rejected(run: Run, arguments: list[str], expected: str) -> None:
    done = run("acl", "deny", *arguments)
    assert done.code == 2
    assert expected in done.err


def test_copy_adds_the_missing_acls_and_keeps_the_others(run_plain: Run) -> None:
    with Broker(AUTHORIZER) as old, Broker(AUTHORIZER) as new:

        def acl(broker: Broker, words: str) -> str:
            return run_plain("acl", *words.split(), "--bootstrap-server", broker.bootstrap_servers).out

        acl(old, "allow writer write --topic shop- --transactional-id shop- --prefix")
        acl(old, "deny reader all --cluster --host 10.0.0.1")
        acl(new, "deny reader all --cluster --host 10.0.0.1")
        acl(new, "allow admin all --cluster")
        copied = acl(old, f"copy --to {new.bootstrap_servers}")
        assert copied == f"Copied 2 ACLs to {new.bootstrap_servers}. Already there: 1. Only there: 1.\n"
        acl(new, "remove admin --yes")
        assert acl(new, "list") == acl(old, "list")


def test_broker_without_an_authorizer_is_reported(run_plain: Run) -> None:
    with Broker() as broker:
        done = run_plain("acls", "--bootstrap-server", broker.bootstrap_servers)
    assert done.code == 1
    assert "set authorizer.class.name on the brokers" in done.err


def test_operation_that_does_not_apply_to_the_resource_is_rejected(run: Run) -> None:
    """A broker would store such an ACL, but never check it."""
    done = run("acl", "allow", "reader", "write", "--group", "reports")
    assert (
        done.code,
        "write does not apply to a group; its operations are all, read, delete" in done.err,
    ) == (
        2,
        True,
    )
    add = ["kafka-acls", "--add", "--allow-principal", "User:reader"]
    refusals = {
        "--operation Write --group reports": "ResourceType GROUP only supports operations [ALL, READ, DELETE",
        "--operation Read --cluster": "ResourceType CLUSTER only supports operations",
        "--consumer --topic orders": "With --consumer you must specify a --topic and a --group",
        "--producer --group reports": "With --producer you must specify a --topic",
        "--producer --topic orders --operation Read": "determine the operations to allow; remove --operation",
        "--idempotent --topic orders": "The --idempotent option is only available if --producer is set",
        "--topic orders --principal User:reader": "--principal applies only to --list, not to --add",
        "--topic orders --resource-pattern-type match": "is not valid when adding acls",
        "--topic orders --allow-principal reader": "use User:reader",
        "--topic orders --authorizer-properties zookeeper.connect=z": "ACLs are managed through a broker",
    }
    for words, said in refusals.items():
        done = run(*add, *words.split())
        assert (done.code, said in done.err) == (1, True), (words, done)
    assert not rules(run)


def test_kafka_acls_reads_its_confirmation_from_a_pipe(run: Run) -> None:
    run(
        "kafka-acls",
        "--add",
        "--allow-principal",
        "User:reader",
        "--operation",
        "Read",
        "--topic",
        "a",
        "--topic",
        "b",
    )
    again = run(
        "kafka-acls", "--add", "--allow-principal", "User:reader", "--operation", "Read", "--topic", "a"
    )
    assert again.out.endswith("operation=READ, permissionType=ALLOW)) already exists.\n")
    remove = ["kafka-acls", "--remove", "--topic", "a", "--topic", "b"]
    prompted = run(*remove)
    assert (prompted.code, "no confirmation on standard input; add --force" in prompted.err) == (1, True)
    assert (
        run(*remove, stdin=b"n\nY\n").out.count(
            "Are you sure you want to delete all ACLs for resource filter"
        )
        == 2
    )
    assert rules(run) == ["reader allow read topic a literal *"]
    run("kafka-acls", "--remove", "--topic", "a", "--force")
    assert not rules(run)


@pytest.mark.slower
@pytest.mark.parametrize("may_write_elsewhere", [False, True])
def test_read_only_user_can_consume_and_produce_names_the_missing_permission(
    may_write_elsewhere: bool, run_plain: Run
) -> None:
    with Broker(
        AUTHORIZER | {"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"}
    ) as broker:
        where = "--bootstrap-server", broker.bootstrap_servers
        broker.create_topic("orders")
        broker.produce("orders", b"a book")
        for rule in (
            "allow ANONYMOUS read --topic *",
            "allow admin read --group *",
            *(["allow ANONYMOUS write --topic other"] if may_write_elsewhere else []),
            "allow admin all --cluster",
        ):
            assert run_plain("acl", *rule.split(), *where).code == 0
        assert run_plain("consume", "orders", "--stop-at-end", *where) == (0, "a book\n", "")
        done = run_plain("produce", "orders", "a pen", *where)
        assert done.code == 1
        assert "the user needs the WRITE permission on the topic" in done.err.splitlines()[-1]
        assert "|FATAL|" not in done.err
        assert len(broker.records("orders")) == 1


@pytest.mark.parametrize(
    ("command", "permission"),
    [
        ("topic create new", "CREATE permission on the topic"),
        ("topic delete orders --yes", "DELETE permission on the topic"),
        ("config set topic orders retention.ms=1", "ALTER_CONFIGS permission on the topic"),
        ("group describe readers", "DESCRIBE permission on the group"),
        ("acl list", "DESCRIBE permission on the cluster"),
    ],
)
def test_authorization_error_names_the_missing_permission(
    run_plain: Run, command: str, permission: str
) -> None:
    with Broker(
        {
            "authorizer.class.name": AUTHORIZER["authorizer.class.name"],
            "allow.everyone.if.no.acl.found": "true",
        }
    ) as broker:
        where = "--bootstrap-server", broker.bootstrap_servers
        broker.create_topic("orders")
        run_plain("acl", "allow", "ANONYMOUS", "describe", "--topic", "*", *where)
        run_plain("acl", "allow", "other", "all", "--group", "*", *where)
        run_plain("acl", "allow", "other", "all", "--cluster", *where)
        assert f"the user needs the {permission}; " in run_plain(*command.split(), *where).err


@pytest.mark.parametrize(
    ("network", "code"), [("10.0.0.0/8", 0), ("fd00::/8", 0), ("10.0.0.0/33", 2), ("example/8", 2)]
)
def test_host_can_be_a_network(run: Run, network: str, code: int) -> None:
    assert run("acl", "allow", "office", "read", "--topic", "orders", "--host", network).code == code
    listed = run("acl", "list", "--user", "office", "--output", "json").json
    assert (network in [row["host"] for row in listed]) == (code == 0)


def test_network_is_rejected_if_the_cluster_would_never_match_it(run_plain: Run) -> None:
    with Broker(AUTHORIZER, emulate="4.3") as older:
        rule = ["office", "read", "--topic", "orders", "--host", "10.0.0.0/8"]
        done = run_plain("acl", "deny", *rule, "--bootstrap-server", older.bootstrap_servers)
    assert done.code == 2
    assert "needs pykbroker or Kafka 4.4" in done.err
