"""A service's command is interpreted up to the start of its server, and never executed."""

from __future__ import annotations

import pytest

from pykbroker.errors import StartError
from pykbroker.testing.docker.containers.images.family import Role
from pykbroker.testing.docker.containers.planning.plan import Plan
from pykbroker.testing.docker.containers.planning.start_command import StartCommand, interpret
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.spec import ScramCredential

START = "/etc/confluent/docker/run"
CONFLUENT = "confluentinc/cp-kafka:7.6.0"


def interpreted(script: str) -> tuple[StartCommand, Service]:
    service = Service("kafka", CONFLUENT, command=["bash", "-ec", script], environment={"PORT": "9092"})
    return interpret(service), service


@pytest.mark.parametrize(
    "script",
    [
        f"sleep 5 && exec {START}",
        f"until nc -z zookeeper 2181 >/dev/null 2>&1; do echo 'wait; more'; sleep 1; done\n{START} # comment",
        f"while ! echo ruok | nc zookeeper 2181 | grep -q imok; do sleep 1; done; {START}",
        f"until kafka-topics --bootstrap-server other:9092 --list | grep x; do sleep 1; done; {START}",
        f"while [ ! -f /shared/id ]; do sleep 1; done; export CLUSTER_ID=$(cat /shared/id); {START}",
        f"if [ -f /tmp/x ]; then echo present && exit 1; else {START}; fi",
        f"echo $(whoami) at $(date); {START} & wait",
        "sed -i '/dub ensure KAFKA_ADVERTISED_LISTENERS/d' /etc/confluent/docker/configure\n"
        'echo "kafka-storage format -t $(cat /shared/id)" >> /etc/confluent/docker/ensure\n'
        f'echo "export CLUSTER_ID=$(cat /shared/id)" >> /etc/confluent/docker/bash-config; {START}',
        f"while [ ! -s /shared/id ]; do sleep 1; done; cat /shared/id; {START}",
        f"{START} 2>&1 | tee /tmp/kafka.log",
        f"{START} & sleep 5; curl http://connect:8083; wait",
        f"sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure; {START}",
        f"sed -i '/dub ensure KAFKA_ADVERTISED_LISTENERS/d' /etc/confluent/docker/configure; {START}",
        f'echo "kafka-storage format -t $(cat /shared/id) -c x" >> /etc/confluent/docker/ensure; {START}',
    ],
)
def test_commands_without_effect_are_accepted(script: str) -> None:
    command, service = interpreted(script)
    assert command == StartCommand(starts_server=True)
    assert service.environment == {"PORT": "9092"}


def test_script_that_fails_before_the_start_is_quoted() -> None:
    command, service = interpreted(f"[ -f /secrets/key ] || {{ echo no key; exit 3; }}; {START}")
    with pytest.raises(StartError, match="command: it exits with status 3 after `no key`"):
        command.require_supported(service)


@pytest.mark.parametrize(("rest", "role"), [("wait", Role.ZOOKEEPER), (START, Role.KAFKA)])
def test_role_is_that_of_the_server_that_the_script_starts(rest: str, role: Role) -> None:
    script = f"echo clientPort=2181 > zk.properties; zookeeper-server-start zk.properties &\n{rest}"
    service = Service("kafka", CONFLUENT, command=["sh", "-c", script])
    service.environment = {"KAFKA_ZOOKEEPER_CONNECT": "localhost:2181"}
    assert Plan([service]).servers["kafka"].role is role


def test_directories_and_programs_of_the_image_exist() -> None:
    script = """echo a=1 > /tmp/server.properties; cd /opt/kafka/libs
        [ -x /opt/kafka/bin/kafka-topics.sh ] && cp /tmp/server.properties /mnt/shared/config; /etc/kafka/docker/run"""
    service = Service("kafka", "apache/kafka", command=["sh", "-c", script])
    assert interpret(service) == StartCommand(starts_server=True)
    assert service.files.read_bytes("/mnt/shared/config/server.properties") == b"a=1\n"
    assert [*map(str, service.report.warnings)] == [
        "command: assuming that the image has the directory `/opt/kafka/libs`"
    ]


def test_a_mounted_start_script_is_interpreted() -> None:
    service = Service("kafka", CONFLUENT)
    service.files.write(START, "export KAFKA_SSL_CLIENT_AUTH=required\r\nexec /etc/confluent/docker/launch")
    assert interpret(service) == StartCommand(starts_server=True)
    assert service.environment == {"KAFKA_SSL_CLIENT_AUTH": "required"}


def test_overrides_exports_users_and_files_take_effect() -> None:
    command, service = interpreted("""
        N=3; export KAFKA_NUM_PARTITIONS="${N}" KAFKA_A=${UNSET:-a}
        echo -e 'one\\ntwo' > /tmp/file; echo three >> /tmp/file
        cd /tmp
        cat <<EOF > server.properties
port=$PORT
EOF
        kafka-storage.sh format --add-scram 'SCRAM-SHA-512=[name=admin,password=secret]'
        kafka-configs --zookeeper zk --alter --add-config "SCRAM-SHA-256=[password=p]" --entity-name bob
        (sleep 9 && kafka-topics --create --topic orders --partitions=$N) &
        bin/kafka-server-start.sh server.properties \\
            --override listeners=PLAINTEXT://:$PORT
    """)
    assert command == StartCommand(
        starts_server=True,
        properties="/tmp/server.properties",
        overrides=["listeners=PLAINTEXT://:9092"],
        scram=[
            ScramCredential("admin", "SCRAM-SHA-512", "secret"),
            ScramCredential("bob", "SCRAM-SHA-256", "p"),
        ],
    )
    assert service.environment == {"PORT": "9092", "KAFKA_NUM_PARTITIONS": "3", "KAFKA_A": "a"}
    assert service.files.read_text("/tmp/file", "") == "one\ntwo\nthree\n"
    assert service.files.read_text("/tmp/server.properties", "") == "port=9092\n"


@pytest.mark.parametrize(
    ("script", "variables"),
    [
        (f"KAFKA_A=1 {START}", {"KAFKA_A": "1"}),
        (f"KAFKA_A=1; {START}", {}),
        (f"PORT= kafka-topics --list; (export KAFKA_A=1); {START}", {}),
        (f"{START} & unset PORT; export KAFKA_A=1; wait", {}),
        (f"test -f /x && export KAFKA_A=1 || export KAFKA_A=2; {START}", {"KAFKA_A": "2"}),
        (
            f"export KAFKA_A=$(hostname -i | cut -d' ' -f1):${{HOSTNAME##*k}}; {START}",
            {"KAFKA_A": "127.0.0.1:a"},
        ),
        (f"echo 'export KAFKA_A=1' >> /etc/confluent/docker/bash-config; {START}", {"KAFKA_A": "1"}),
    ],
)
def test_server_gets_the_variables_that_are_exported_when_it_starts(
    script: str, variables: dict[str, str]
) -> None:
    assert interpreted(script)[1].environment == {"PORT": "9092", **variables}


def test_text_appended_to_a_script_of_the_image_runs_at_the_start() -> None:
    command, service = interpreted(f"""
        echo 'kafka-storage format -t "$(kafka-storage random-uuid)" -S "SCRAM-SHA-256=[name=a,password=b]"' \\
            >> /etc/confluent/docker/configure
        echo '' > /etc/confluent/docker/ensure; {START}
    """)
    assert command == StartCommand(starts_server=True, scram=[ScramCredential("a", "SCRAM-SHA-256", "b")])
    assert len(service.environment["CLUSTER_ID"]) == 22


def test_loop_waits_for_an_uploaded_script() -> None:
    def container() -> Service:
        script = "echo Waiting...; while [ ! -f /tmp/start.sh ]; do sleep 0.1; done; /tmp/start.sh"
        return Service("kafka", CONFLUENT, command=["sh", "-c", script])

    command = interpret(container(), waits=True)
    assert (command.is_waiting, command.starts_server, command.output) == (True, False, "Waiting...\n")
    service = container()
    service.files.write(
        "/tmp/start.sh", f"#!/bin/bash\nzookeeper-server-start /tmp/zk.properties &\n{START}\n"
    )
    assert interpret(service, waits=True) == StartCommand(starts_server=True)


def test_redpanda_entry_point_waits_for_its_configuration() -> None:
    service = Service("redpanda", "redpandadata/redpanda", command=["/tc.sh", "redpanda", "start", "--smp=1"])
    service.files.write(
        "/tc.sh",
        '#!/usr/bin/env bash\nuntil grep -q "# Injected" "/etc/redpanda/redpanda.yaml"\n'
        "do\n  sleep 0.1\ndone\nexec /entrypoint.sh $@",
    )
    assert interpret(service, waits=True).is_waiting
    service.files.write("/etc/redpanda/redpanda.yaml", "# Injected\n")
    assert interpret(service, waits=True) == StartCommand(starts_server=True, redpanda=["--smp=1"])


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("sed -i s/a/b/ /etc/kafka/server.properties", "effect of `sed`"),
        ("/not/mounted.sh", "effect of `/not/mounted.sh`"),
        ("export KAFKA_SSL_CLIENT_AUTH=$(cat /mode)", "depends on the output of a command"),
        ('if [ "$(whoami)" = root ]; then export KAFKA_A=1; fi', "depends on the output of a command"),
        ("until curl vault; do export KAFKA_A=1; done", "effect of `curl`"),
        ("cat /a > /etc/kafka/jaas.conf", "depends on the output of a command"),
        ("echo $(curl vault) > /etc/kafka/jaas.conf", "depends on the output of a command"),
        ("grep -q ssl /etc/kafka/server.properties", "exact text is not known"),
        ("kafka-storage format -S 'SCRAM-SHA-256=[name=a,saltedpassword=b]'", "only SCRAM credentials"),
        ("kafka-server-start -daemon /tmp/open.properties", "more than once"),
        ("echo 'open", "quote"),
        pytest.param("A=aaaa" + "; A=$A$A" * 40, "has more than", id="doubling"),
    ],
)
def test_commands_with_unknown_effects_are_unsupported(script: str, reason: str) -> None:
    assert reason in (interpreted(f"{script}; {START}")[0].unsupported or "")


def test_unsupported_command_is_reported_with_its_script() -> None:
    write = "echo 'sed -i s/a/b/ /etc/kafka/server.properties' > /tmp/edit.sh"
    command, *_ = interpreted(f"{write}; bash /tmp/edit.sh; {START}")
    assert (command.unsupported or "").endswith("effect of `sed` (in the script /tmp/edit.sh)")
