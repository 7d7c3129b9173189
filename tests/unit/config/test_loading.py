"""Loading settings from a file, the environment and the command line: precedence, errors, warnings and paths."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.config import builtin_classes
from pykbroker.config.authorizer import SUPPORTED_CLASSES, authorizer_settings
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.config_entry import ConfigSource
from pykbroker.config.listeners import ListenerAddress, advertised_listeners, broker_listeners
from pykbroker.config.loading import LoadedSettings, NamedOptions, connection_overrides, load
from pykbroker.config.refused_settings import CONNECTION_SETTINGS
from pykbroker.config.tables import BROKER
from pykbroker.errors import ConfigError, StartError
from pykbroker.server.net.ports import limits_of

KAFKAS_OWN_FILE = """
############################# Server Basics #############################
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
"""
"""The settings of the server.properties that Kafka 4 ships."""


PROTOCOLS = "listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT"


def load_with(*sets: str, **environ: str) -> LoadedSettings:
    return load(environ=environ, sets=sets)


def load_error(*sets: str, **environ: str) -> ConfigError:
    with pytest.raises(ConfigError) as caught:
        load(environ=environ, sets=sets)
    assert caught.value.exit_code == 78
    return caught.value


# -- precedence


def test_later_sources_override_earlier_ones(tmp_path: Path) -> None:
    """Defaults < file < KAFKA_* < --set < named options."""
    file = tmp_path / "server.properties"
    file.write_text("broker.id=1\nnum.partitions=1\nlog.roll.hours=1\n")
    environ = {"KAFKA_BROKER_ID": "2", "KAFKA_NUM_PARTITIONS": "2"}

    def id_and_partitions(config: BrokerConfig) -> tuple[int, int]:
        return config.integer("broker.id"), config.integer("num.partitions")

    assert id_and_partitions(load().config) == (0, 1)
    config = load(str(file)).config
    assert id_and_partitions(config) == (1, 1)
    assert config.source("num.partitions") is ConfigSource.STATIC_BROKER
    assert id_and_partitions(load(str(file), environ).config) == (2, 2)
    assert id_and_partitions(load(str(file), environ, ["broker.id=3"]).config) == (3, 2)
    final = load(str(file), environ, ["broker.id=3"], NamedOptions(broker_id="4")).config
    assert id_and_partitions(final) == (4, 2)
    assert final.integer("log.roll.hours") == 1


def test_last_value_of_a_repeated_setting_wins() -> None:
    assert load_with("num.partitions=1", "num.partitions=2").config.integer("num.partitions") == 2


def test_broker_id_and_node_id_are_synonyms() -> None:
    config = load_with(KAFKA_NODE_ID="7").config
    assert (config.integer("broker.id"), config.integer("node.id")) == (7, 7)
    config = load_with("broker.id=8", KAFKA_NODE_ID="7").config
    assert (config.integer("broker.id"), config.integer("node.id")) == (8, 8)
    assert load_with("broker.id=-1").config.integer("broker.id") == 0
    assert "contradicts node.id" in load_error("broker.id=1", "node.id=2").fix
    assert load_with("broker.id=2", "node.id=2").config.integer("node.id") == 2


def test_built_in_assignors_can_be_named_by_class() -> None:
    package = "org.apache.kafka.coordinator.group.assignor"
    config = load_with(
        f"group.consumer.assignors={package}.RangeAssignor, uniform",
        f"group.share.assignors={package}.SimpleAssignor",
    ).config
    assert list(config.listing("group.consumer.assignors")) == ["range", "uniform"]
    assert "group.consumer.assignors" in str(load_error("group.consumer.assignors=com.example.Assignor"))


def test_empty_value_means_no_value() -> None:
    assert load_with("broker.rack=", "advertised.listeners=").config.text("broker.rack") == ""
    assert advertised_listeners(load_with("advertised.listeners=").config) is None


def test_kafkas_server_properties_loads_unmodified(tmp_path: Path) -> None:
    file = tmp_path / "server.properties"
    file.write_text(KAFKAS_OWN_FILE)
    config, paths, notes, _ = load(str(file))
    assert broker_listeners(config) == (ListenerAddress("PLAINTEXT", "", 9092),)
    assert advertised_listeners(config) == (ListenerAddress("PLAINTEXT", "localhost", 9092),)
    assert paths.log_dirs == ("/tmp/kraft-combined-logs",)
    assert config.integer("broker.id") == 1
    assert notes.warnings == ()
    assert any(
        "Listener CONTROLLER is a controller listener, and does not accept clients" in line
        for line in notes.lines
    )


def test_compose_environment_loads() -> None:
    """The variables are those of the apache/kafka image's examples."""
    config, _, notes, _ = load_with(
        KAFKA_NODE_ID="1",
        KAFKA_PROCESS_ROLES="broker,controller",
        KAFKA_LISTENERS="PLAINTEXT://localhost:29092,PLAINTEXT_HOST://:9092,CONTROLLER://localhost:9093",
        KAFKA_ADVERTISED_LISTENERS="PLAINTEXT://localhost:29092,PLAINTEXT_HOST://localhost:9092",
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP="CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
        KAFKA_CONTROLLER_LISTENER_NAMES="CONTROLLER",
        KAFKA_INTER_BROKER_LISTENER_NAME="PLAINTEXT",
        KAFKA_CONTROLLER_QUORUM_VOTERS="1@localhost:9093",
        KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR="1",
        KAFKA_HEAP_OPTS="-Xmx1g",
        KAFKA_JMX_PORT="9101",
        CLUSTER_ID="4L6g3nShT-eMCtK--X86sw",
    )
    assert [str(each) for each in broker_listeners(config)] == [
        "PLAINTEXT://localhost:29092",
        "PLAINTEXT_HOST://:9092",
    ]
    assert notes.warnings == ()
    assert "Ignoring KAFKA_HEAP_OPTS: it is not a setting" in notes.details
    assert any(line.endswith("other programs: KAFKA_HEAP_OPTS, KAFKA_JMX_PORT") for line in notes.lines)


def test_zookeeper_connect_is_used_and_its_java_class_settings_are_ignored() -> None:
    config, _, notes, _ = load_with(KAFKA_ZOOKEEPER_CONNECT="zk:2181", KAFKA_ZOOKEEPER_CLIENTCNXNSOCKET="x.Y")
    assert config.text("zookeeper.connect") == "zk:2181"
    assert (
        notes.summary
        == "1 setting has no effect here: zookeeper.clientCnxnSocket (--log-level debug says why)"
    )
    assert notes.warnings == ()


def test_defaults_log_nothing() -> None:
    assert load_with().notes == (None, (), (), ())


# -- unsupported settings


REFUSED = [setting.name for setting in BROKER.rows() if setting.handling == "refused"]


@pytest.mark.parametrize("name", REFUSED)
def test_unsupported_settings_are_rejected(name: str) -> None:
    """An operator must never believe that a security setting is enforced when it is not."""
    error = load_error(f"{name}=wanted")
    assert error.setting == name
    assert "remove it" in error.fix
    assert ("wanted" in str(error)) is not BROKER[name].sensitive


@pytest.mark.parametrize("name", REFUSED)
def test_kafkas_default_is_accepted(name: str) -> None:
    default = BROKER[name].kafka_default
    load_with(f"{name}={default or ''}")


@pytest.mark.parametrize(
    "setting",
    [
        "listener.name.external.ssl.provider=BCFIPS",
        "listener.name.external.oauthbearer.sasl.login.callback.handler.class=com.example.Mine",
        "sasl.oauthbearer.jwt.retriever.class="
        "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever",
        "authorizer.zookeeper.url=other:2181",
    ],
)
def test_other_unsupported_security_settings_are_rejected(setting: str) -> None:
    load_error(setting)


@pytest.mark.parametrize("name", builtin_classes.SUPPORTED_CLASSES)
def test_built_in_classes_are_accepted(name: str) -> None:
    for given in builtin_classes.SUPPORTED_CLASSES[name]:
        assert load_with(f"{name}={given}").notes == (None, (), (), ())
        assert load_with(f"listener.name.plaintext.oauthbearer.{name}={given}").notes == (None, (), (), ())
    assert builtin_classes.SUPPORTED_CLASSES[name][0] in load_error(f"{name}=com.example.Mine").fix


@pytest.mark.parametrize("name", CONNECTION_SETTINGS)
def test_listener_settings_are_not_reported_as_ignored(name: str) -> None:
    assert load_with(f"listener.name.plaintext.{name}=7").notes == (None, (), (), ())
    assert "1 setting has no effect" in (
        load_with("listener.name.plaintext.num.partitions=7").notes.summary or ""
    )


def test_store_types_are_not_reported_as_ignored() -> None:
    assert load_with("ssl.keystore.type=PEM", "ssl.truststore.type=PKCS12").notes == (None, (), (), ())


def test_listener_can_override_the_connection_limit() -> None:
    config = load_with(
        "max.connections=9", "listener.name.a.max.connections=7", "listeners=A://:0,B://:0", PROTOCOLS
    ).config
    assert [limits_of(config, name).max_connections for name in ("A", "B")] == [7, 9]


def test_super_users_without_an_authorizer_are_reported() -> None:
    found = load_with("super.users=User:admin")
    assert authorizer_settings(found.config) is None
    assert found.notes.lines == (
        "super.users has no effect without authorizer.class.name: every client may do everything",
    )


def test_only_the_effective_retention_time_is_checked() -> None:
    assert (
        load_with("log.retention.hours=0", "log.retention.minutes=10").config.integer("log.retention.minutes")
        == 10
    )


def test_deny_by_default_without_an_authorizer_starts_with_a_warning() -> None:
    found = load_with("allow.everyone.if.no.acl.found=false")
    assert authorizer_settings(found.config) is None
    (warning,) = found.notes.warnings
    assert "every client may do everything; set authorizer.class.name=" in warning
    assert load_with("allow.everyone.if.no.acl.found=true").notes.warnings == ()
    assert "true or false" in load_error("allow.everyone.if.no.acl.found=maybe").fix


@pytest.mark.parametrize("name", SUPPORTED_CLASSES)
def test_authorizer_settings_are_parsed_and_validated(name: str) -> None:
    given = f"authorizer.class.name={name}"
    assert authorizer_settings(load_with(given).config) == (frozenset(), False)
    users = "super.users=User:admin; User:CN=b0,O=x"
    found = load_with(given, users, "allow.everyone.if.no.acl.found=TRUE")
    assert found.notes == (None, (), (), ())
    both = authorizer_settings(found.config)
    assert both == ({"User:admin", "User:CN=b0,O=x"}, True)
    for typed in (
        '"User:a;User:b"',
        "User:a, User:b",
        "User:a,User:b;",
        "User:a User:b",
        "'User:a'; 'User:b'",
    ):
        authorizer = authorizer_settings(load_with(given, f"super.users={typed}").config)
        assert authorizer is not None
        assert authorizer.super_users == {"User:a", "User:b"}
    assert "User:admin" in load_error(given, "super.users=admin").fix
    for misspelt in ("user:admin", "User: admin"):
        assert "give User:NAME" in load_error(given, f"super.users={misspelt}").fix
    assert "true or false" in load_error(given, "allow.everyone.if.no.acl.found=maybe").fix


def test_listener_protocols_come_from_the_map() -> None:
    protocols = "listener.security.protocol.map=EXT:SASL_SSL,PLAINTEXT:PLAINTEXT"
    found = broker_listeners(load_with(protocols, "listeners=EXT://:9092,SASL_PLAINTEXT://:9093").config)
    assert [each.protocol for each in found] == ["SASL_SSL", "SASL_PLAINTEXT"]


def test_errors_hide_secrets() -> None:
    for name in [row.name for row in BROKER.rows() if row.sensitive and row.handling == "refused"]:
        error = load_error(f"{name}=hunter2")
        assert "hunter2" not in str(error)
        assert error.value == "[hidden]"


# -- invalid values


@pytest.mark.parametrize(
    ("setting", "line"),
    [
        ("num.partitions=abc", "num.partitions=abc: not a whole number; give 1 or more"),
        ("num.partitions=0", "num.partitions=0: too small; give 1 or more"),
        ("auto.create.topics.enable=1", "auto.create.topics.enable=1: not true or false; give true or false"),
        ("num.io.threads=x", "num.io.threads=x: not a whole number; give 1 or more"),  # Ignored, but validated.
        ("broker.id=x", "broker.id=x: not a whole number; give 0 or more"),
        ("log.retention.hours=0", "log.retention.hours=0: too small; give 1 or more, or -1 for no limit"),
        ("log.cleanup.policy=keep", "log.cleanup.policy=keep: unknown value 'keep'; give any of compact, delete"),
        ("compression.gzip.level=10", "compression.gzip.level=10: out of range; give 1 to 9, or -1"),
        ("num.partitions=", "num.partitions=: not a whole number; give 1 or more"),
        ("listeners=9092", "listeners=9092: '9092' is not NAME://HOST:PORT, such as PLAINTEXT://127.0.0.1:9092"),
        ("listeners=CONTROLLER://:1", "listeners=CONTROLLER://:1: only controller listeners"),
        ("listeners=FOO://:1", "listeners=FOO://:1: no protocol for FOO; add FOO:PLAINTEXT to"),
        ("listener.security.protocol.map=x", "listener.security.protocol.map=x: 'x' is not NAME:PROTOCOL"),
        ("advertised.listeners=PLAINTEXT://0.0.0.0:1", "advertised.listeners=PLAINTEXT://0.0.0.0:1: clients cannot"),
        ("advertised.listeners=SSL://h:1", "advertised.listeners=SSL://h:1: SSL is not among listeners (PLAINTEXT)"),
        ("inter.broker.listener.name=X", "inter.broker.listener.name=X: not among listeners (PLAINTEXT)"),
        ("max.connections.per.ip.overrides=a", "max.connections.per.ip.overrides=a: 'a' is not HOST:COUNT"),
        ("log.cleaner.threads=128", "log.cleaner.dedupe.buffer.size=134217728: too small; give more than 1 MiB for each"),
        ("queued.max.request.bytes=5", "queued.max.request.bytes=5: less than socket.request.max.bytes"),
        ("group.min.session.timeout.ms=9999999", "group.min.session.timeout.ms=9999999: above group.max.session.timeout.ms"),
        ("log.dirs=/", "log.dirs=/: the root directory"),
        ("log.dirs=/a,/a/", "log.dirs=/a,/a/: a directory is listed twice"),
        ("log.dirs=,", "log.dirs=: no directory"),
        ("log.dirs=/a/b,/a", "log.dirs=/a/b,/a: the metadata store /a/b/__cluster_metadata-0/zk would be in a subdirectory"),
        ("nonsense", "--set=nonsense: not name=value; give for example --set num.partitions=3"),
    ],
)  # fmt: skip
def test_invalid_value_error_names_the_setting_the_value_and_the_fix(setting: str, line: str) -> None:
    assert str(load_error(setting)).startswith(line)


def test_error_names_the_source_of_the_value(tmp_path: Path) -> None:
    assert str(load_error(KAFKA_NUM_PARTITIONS="x")).endswith("give 1 or more (from KAFKA_NUM_PARTITIONS)")
    file = tmp_path / "f"
    file.write_text("num.partitions=x")
    with pytest.raises(ConfigError, match=str(file)):
        load(str(file))


@pytest.mark.parametrize(
    ("options", "setting"),
    [
        (NamedOptions(listen="9092"), "--listen"),
        (NamedOptions(listen="::1:9092"), "--listen"),
        (NamedOptions(listen="h:99999"), "--listen"),
        (NamedOptions(data_dir=""), "--data-dir"),
        (NamedOptions(broker_id="one"), "broker.id"),
    ],
)
def test_malformed_option_is_rejected(options: NamedOptions, setting: str) -> None:
    with pytest.raises(ConfigError) as caught:
        load(options=options)
    assert caught.value.setting == setting


@pytest.mark.parametrize("content", [None, bytes(range(256)), b"a=\\u00zz"])
def test_missing_or_unreadable_file_is_reported(tmp_path: Path, content: bytes | None) -> None:
    file = tmp_path / "server.properties"
    if content is not None:
        file.write_bytes(content)
    with pytest.raises(StartError) as caught:
        load(str(file))
    assert str(file) in str(caught.value)
    assert caught.value.exit_code == (66 if content is None else 78)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "latin-1", "utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_file_may_have_any_common_encoding_and_line_ending(tmp_path: Path, encoding: str, end: str) -> None:
    file = tmp_path / "server.properties"
    text = 'node.id=7\n# Größe der Segmente\nnum.partitions = "3"\nlog.dirs=/srv/größe\n'
    file.write_bytes(text.replace("\n", end).encode(encoding))
    config = load(str(file)).config
    assert (config.integer("broker.id"), config.integer("num.partitions")) == (7, 3)
    assert config.listing("log.dirs") == ["/srv/größe"]


@pytest.mark.parametrize("value", ["5€", "a\N{EN DASH}b", "Grüß€", "a\\\n# €"])
def test_windows_1252_is_rejected_where_latin_1_differs(tmp_path: Path, value: str) -> None:
    file = tmp_path / "server.properties"
    file.write_bytes(f"# 5 €\nnode.id=7\nssl.key.password={value}\n".encode("cp1252"))
    with pytest.raises(StartError, match="the property in line 3 is neither UTF-8 nor Latin-1"):
        load(str(file))


def test_line_in_a_code_page_does_not_change_the_other_lines(tmp_path: Path) -> None:
    file = tmp_path / "server.properties"
    file.write_bytes("# 5 €\nbroker.rack=Köln\n".encode("cp1252") + "log.dirs=/srv/5€\n".encode())
    config = load(str(file)).config
    assert (config.text("broker.rack"), config.listing("log.dirs")) == ("Köln", ["/srv/5€"])


@pytest.mark.parametrize(
    "line",
    [
        "log.dirs=/data  # the large disk",
        "num.partitions=3\t# three",
        "broker.rack=r1 # the left one",
        "super.users=User:alice # the boss",
    ],
)
def test_comment_after_a_value_is_rejected(tmp_path: Path, line: str) -> None:
    file = tmp_path / "server.properties"
    file.write_text(line)
    with pytest.raises(ConfigError, match="its own line"):
        load(str(file))


def test_trailing_comment_in_a_variable_is_rejected() -> None:
    with pytest.raises(ConfigError, match="KAFKA_LOG_DIRS"):
        load_with(KAFKA_LOG_DIRS="/data # the large disk")


def test_quotes_home_directories_and_other_spellings_of_names_are_accepted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", "/home/a")
    file = tmp_path / "server.properties"
    file.write_text(
        'NUM_PARTITIONS=3\nlog.dirs="~/kafka", $HOME/more,\nSsl.Client.Auth=required\nSUPER_USERS=User:a\n'
    )
    found = load(str(file))
    assert found.paths.log_dirs == ("/home/a/kafka", "/home/a/more")
    assert found.config.integer("num.partitions") == 3
    assert found.config.text("ssl.client.auth") == "required"
    assert found.config.raw("super.users") == "User:a"
    assert load(sets=["log.dirs=~/kafka"]).paths.log_dirs == ("/home/a/kafka",)
    assert load(options=NamedOptions(data_dir="~/data")).paths.store_dir == "/home/a/data/zk"
    assert "write the full path" in load_error("log.dirs=$NOBODY_HAS_SET_IT/kafka").fix


def test_env_file_quotes_are_removed() -> None:
    config = load_with(KAFKA_LISTENERS='"PLAINTEXT://127.0.0.1:9093"', KAFKA_LOG_DIRS="'/data'").config
    assert config.listing("log.dirs") == ["/data"]
    assert config.value("listeners") == "PLAINTEXT://127.0.0.1:9093"
    config = load_with(KAFKA_ADVERTISED_HOST_NAME='"localhost"', KAFKA_CREATE_TOPICS='"a:1:1,b:1:1"\r').config
    assert config.value("advertised.listeners") == "PLAINTEXT://localhost:9092"
    assert config.listing("pykbroker.create.topics") == ["a:1:1", "b:1:1"]
    config = load_with(KAFKA_COMPRESSION_TYPE='"gzip"', KAFKA_ZOOKEEPER_CONNECT="'zk:2181'").config
    assert (config.text("compression.type"), config.text("zookeeper.connect")) == ("gzip", "zk:2181")


# -- unknown names


def test_unknown_name_gets_a_warning_with_the_closest_setting() -> None:
    notes = load_with("num.partitons=3", KAFKA_XYZZY="1").notes
    assert notes.warnings == (
        "num.partitons (from --set) is not a setting and is ignored; nearest: num.partitions",
        "xyzzy (from KAFKA_XYZZY) is not a setting and is ignored",
    )


def test_removed_setting_warns_with_its_replacement() -> None:
    assert "replaced it with listeners" in load_with("port=9093").notes.warnings[0]


def test_plugin_settings_get_no_warning() -> None:
    notes = load_with("confluent.license.topic.replication.factor=1", "rsm.config.a=b").notes
    assert notes.warnings == ()
    assert notes.summary is not None


class RecordingLogger:
    """A logger that records the level and text of each message."""

    def __init__(self) -> None:
        self.messages: list[tuple[str, str]] = []

    def __getattr__(self, level: str) -> object:
        return lambda form, *values: self.messages.append((level, form % values))


def test_notes_are_logged_at_their_levels() -> None:
    recorder = RecordingLogger()
    notes = load_with("num.partitons=3", "num.io.threads=4", KAFKA_OPTS="-ea").notes
    notes.log(recorder)
    assert [level for level, _ in recorder.messages] == ["warning", "info", "info", "debug", "debug"]
    assert recorder.messages[1][1].endswith("other programs: KAFKA_OPTS")
    assert recorder.messages[3][1].startswith("Ignoring num.io.threads: it tunes threads")


# -- listeners and paths


def test_listen_option_sets_a_plaintext_listener() -> None:
    config = load(options=NamedOptions(listen="[::1]:0")).config
    assert broker_listeners(config) == (ListenerAddress("PLAINTEXT", "::1", 0),)
    assert config.value("listeners") == "PLAINTEXT://[::1]:0"
    assert broker_listeners(load().config) == (ListenerAddress("PLAINTEXT", "127.0.0.1", 9092),)


def test_several_plaintext_listeners_are_accepted() -> None:
    config = load_with(
        "listeners=A://:1,B://:2", "listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT"
    ).config
    assert [each.name for each in broker_listeners(config)] == ["A", "B"]
    assert advertised_listeners(config) is None


def test_per_ip_connection_overrides_are_parsed() -> None:
    config = load_with("max.connections.per.ip.overrides=127.0.0.1:5, [::1]:6").config
    assert connection_overrides(config) == {"127.0.0.1": 5, "[::1]": 6}


def test_data_dir_holds_logs_and_store() -> None:
    paths = load(options=NamedOptions(data_dir="/d")).paths
    assert paths == (("/d/log",), "/d/zk")
    loaded_config = load(environ={"KAFKA_LOG_DIRS": "/x"}, options=NamedOptions(data_dir="/d")).config
    assert loaded_config.listing("log.dirs") == ["/d/log"]


def test_setting_overridden_by_an_option_is_logged() -> None:
    options = NamedOptions(data_dir="/d", broker_id="1", zookeeper="zk:2181")
    sets = ["log.dir=/e", "node.id=1", "zookeeper.connect=other:2181"]
    assert load(sets=sets, options=options).notes.lines == (
        "Ignoring log.dir=/e (from --set): --data-dir sets log.dirs=/d/log",
        "Ignoring zookeeper.connect=other:2181 (from --set): --zookeeper sets zookeeper.connect=zk:2181",
    )
    # Options are meant to override the file and the environment, so only a changed data location is logged.
    environ = {"KAFKA_LOG_DIRS": "/e", "KAFKA_BROKER_ID": "2"}
    (line,) = load(environ=environ, options=options).notes.lines
    assert line == "Ignoring log.dirs=/e (from KAFKA_LOG_DIRS): --data-dir sets log.dirs=/d/log"
    assert load(sets=["log.dirs=/d/log/"], options=options).notes.lines == ()


def test_data_directory_defaults_to_the_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    root = tmp_path / "pykbroker-data"
    assert load().paths == ((str(root / "log"),), str(root / "zk"))


def test_log_dir_from_a_later_source_overrides_log_dirs() -> None:
    assert load_with("log.dir=/a", KAFKA_LOG_DIRS="/b").paths.log_dirs == ("/a",)


def test_offsets_topic_codec_must_be_in_range() -> None:
    name = "offsets.topic.compression.codec"
    assert load_with(f"{name}=4").config.integer(name) == 4
    for number in (-1, 5):
        assert name in str(load_error(f"{name}={number}"))


@pytest.mark.parametrize(
    ("written", "created"),
    [
        ('"{0}/a","{0}/b"', ['{0}/a"', '"{0}/b']),
        ("[{0}/a]", ["[{0}/a]"]),
        ("['{0}/a', '{0}/b']", ["['{0}/a'", "'{0}/b']"]),
        ("{0}/disk #1", ["{0}/disk #1"]),
        ("~/a", ["~/a"]),
    ],
)
def test_existing_directory_with_quotes_or_brackets_in_its_name_stays_in_use(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, written: str, created: list[str]
) -> None:
    """Earlier releases and Kafka take these characters literally, so such a directory may hold records."""
    monkeypatch.chdir(tmp_path)
    folders = [tmp_path / name.format(tmp_path) for name in created]
    for folder in folders:
        folder.mkdir(parents=True)
    found = load(sets=[f"log.dirs={written.format(tmp_path)}"])
    assert found.paths.log_dirs == tuple(map(str, folders))


def test_exact_setting_name_wins_over_other_spellings(tmp_path: Path) -> None:
    file = tmp_path / "server.properties"
    file.write_text("num.partitions=3\nnum-partitions=5\n")
    found = load(str(file))
    assert found.config.integer("num.partitions") == 3
    assert ["num-partitions" in warning for warning in found.notes.warnings] == [True]
    both = ["ssl.client.auth=required", "ssl_client_auth=none"]
    file.write_text("\n".join(both))
    for found in (load(str(file)), load(sets=both)):
        assert found.config.text("ssl.client.auth") == "required"
        assert any("ssl_client_auth" in warning for warning in found.notes.warnings)


@pytest.mark.parametrize(
    "name",
    [
        "listener.external.ssl.client.auth",
        "Listener.Name.external.ssl.client.auth",
        "listeners.name.external.ssl.client.auth",
        "listener.name.external.SSL.CLIENT.AUTH",
        "listener.name.ssl.client.auth",
    ],
)
def test_misspelled_listener_security_setting_stops_startup(name: str) -> None:
    listeners = (
        "listeners=EXTERNAL://:9093,SSL://:9094",
        "listener.security.protocol.map=EXTERNAL:SSL,SSL:SSL",
    )
    for others in ([], ["ssl.client.auth=none"]):
        with pytest.raises(ConfigError, match=r"not be restricted; write \S*ssl\.client\.auth"):
            load(sets=[*listeners, *others, f"{name}=required"])


@pytest.mark.parametrize(
    "name",
    ["sslClientAuth", "KAFKA_SSL_CLIENT_AUTH", "security.ssl.client.auth", "kafka.authorizer.class.name"],
)
def test_name_containing_an_access_setting_is_rejected(name: str) -> None:
    with pytest.raises(ConfigError, match="access would not be restricted"):
        load(sets=[f"{name}=required"])
    assert load(sets=["confluent.metadata.server.ssl.client.auth=required"]).notes.warnings == ()


@pytest.mark.parametrize(
    ("setting", "listeners"),
    [
        ("sasl.enabled.mechanisms=PLAIN", "PLAINTEXT://:1,SSL://:2"),
        ("ssl.client.auth=required", "PLAINTEXT://:1"),
        ("ssl.client.auth=required", "SASL_SSL://:1"),
    ],
)
def test_unused_security_settings_get_a_warning(setting: str, listeners: str) -> None:
    [warning] = load(sets=[setting, f"listeners={listeners}"]).notes.warnings
    assert warning.startswith(f"{setting.partition('=')[0]} (from --set) has no effect")
    assert load(sets=[setting, "listeners=SSL://:1,SASL_SSL://:2"]).notes.warnings == ()


@pytest.mark.parametrize(
    ("setting", "ending"),
    [
        ("log.retention.ms=7d", ", in milliseconds"),
        ("log.retention.hours=7d", ", in hours"),
        ("log.segment.bytes=1G", ", in bytes"),
        ("num.partitions=x", "give [^,]+"),
    ],
)
def test_invalid_number_error_names_the_unit(setting: str, ending: str) -> None:
    with pytest.raises(ConfigError, match=f"{ending}$"):
        load_with(setting)
