"""The configuration of `pykbroker zookeeper`: zoo.cfg, the variables of ZooKeeper's images, and options."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest

from pykbroker.config import zookeeper_plan, zookeeper_variables
from pykbroker.config.zoo_cfg import EnsembleServer
from pykbroker.config.zookeeper_plan import ZooKeeperOptions, ZooKeeperPlan, plan_zookeeper
from pykbroker.errors import ConfigError

THREE = "server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888\n"


@pytest.fixture(autouse=True)
def outside_a_container(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(zookeeper_plan, "is_running_in_container", lambda environ: "container" in environ)
    monkeypatch.setattr(zookeeper_variables, "VOLUMES", {})
    monkeypatch.setattr(zookeeper_variables, "MOUNTED_FILES", ("mounted.cfg",))


def plan(text: str | None = None, environ: dict[str, str] | None = None, **options: Any) -> ZooKeeperPlan:
    if text is not None:
        Path("zoo.cfg").write_text(text)
    return plan_zookeeper(None if text is None else "zoo.cfg", environ or {}, ZooKeeperOptions(**options))


def test_ensemble_file_is_parsed() -> None:
    Path("data").mkdir()
    Path("data/myid").write_text("3\n")
    found = plan(
        "# an ensemble\ntickTime=1000\ninitLimit=7\ndataDir=data/\ndataLogDir=log\nmaxClientCnxns=0\nmaxCnxns=9\n"
        "autopurge.purgeInterval=1\nserver.1=zk1:2888:3888;2181\nserver.2 = [::1]:2889:3889:participant\n"
        "server.3=zk3:2890:3890;2183\nminSessionTimeout=-1\nmaxSessionTimeout=60000\n4lw.commands.whitelist=ruok, mntr\n"
        "quorumListenOnAllIPs=true\npeerType=participant\nsslQuorum=false\nquorum.auth.enableSasl=false\n"
    )
    config = found.config
    assert config.servers == {
        1: EnsembleServer("zk1", 2888, 3888, "", 2181),
        2: EnsembleServer("::1", 2889, 3889),
        3: EnsembleServer("zk3", 2890, 3890, "", 2183),
    }
    assert (found.server_id, found.listen, found.tick_ms) == (3, "0.0.0.0:2183", 1000)
    assert (found.data_dir, found.log_dir) == ("data", os.path.realpath("log"))
    assert (config.max_connections, config.max_connections_per_ip, config.init_limit, config.sync_limit) == (
        9,
        0,
        7,
        5,
    )
    assert (config.min_session_timeout_ms, config.max_session_timeout_ms) == (None, 60_000)
    assert config.four_letter_words == {"ruok", "mntr", "srvr"}
    assert config.listens_on_all_ips
    assert config.accepts_open_peer_ports
    assert found.warnings == (
        "Ignoring unsupported settings: autopurge.purgeInterval, peerType, quorum.auth.enableSasl",
    )


@pytest.mark.parametrize(
    ("text", "listen"),
    [
        ("", "localhost:2181"),
        ("clientPort=2182", "0.0.0.0:2182"),
        ("clientPortAddress=10.0.0.1", "10.0.0.1:2181"),
        ("clientPort=2182\nclientPortAddress=::1", "[::1]:2182"),
        ("server.1=a:1:2;2183", "0.0.0.0:2183"),
        ("server.1=a:1:2;127.0.0.1:2183", "127.0.0.1:2183"),
        ("server.1=a:1:2;[::1]:2183", "[::1]:2183"),
        ("server.1=a:1:2;2183\nclientPortAddress=127.0.0.1", "127.0.0.1:2183"),
        ("server.1=a:1:2;127.0.0.1:2183\nclientPort=2183\nclientPortAddress=0.0.0.0", "127.0.0.1:2183"),
        ("server.1=a:1:2;0.0.0.0:2181\nserver.2=b:1:2;10.0.0.2:2182\nmyid=2", "10.0.0.2:2182"),
    ],
)
def test_listen_address_follows_from_the_file(text: str, listen: str) -> None:
    assert plan(text).listen == listen


def test_options_override_the_file_which_overrides_variables() -> None:
    text = "tickTime=100\nmaxClientCnxns=5\nclientPort=1\nclientPortAddress=127.0.0.1\ndataDir=a\ndataLogDir=./a\n"
    assert plan(text, {"ZOO_TICK_TIME": "200"}).tick_ms == 100
    found = plan(text, listen="0.0.0.0:2", data_dir="b", tick_ms=300, max_connections_per_ip=0)
    assert (found.listen, found.data_dir, found.log_dir, found.tick_ms) == ("0.0.0.0:2", "b", None, 300)
    assert found.config.max_connections_per_ip == 0
    assert found.warnings == ("--listen 0.0.0.0:2 overrides the configured client address 127.0.0.1",)


def test_dynamic_config_file_lists_the_servers() -> None:
    Path("zoo.cfg.dynamic").write_text(
        "server.1=a:1:2:participant;0.0.0.0:5\nserver.2=b:1:2:participant;6\nversion=100"
    )
    found = plan("dynamicConfigFile=zoo.cfg.dynamic", {"ZOO_MY_ID": "2"})
    assert (len(found.config.servers), found.listen, found.warnings) == (2, "0.0.0.0:6", ())


@pytest.mark.parametrize(
    "line",
    [
        "server.1=zk1",
        "server.1=zk1:2888",
        "server.1=zk1:2888:70000",
        "server.1=zk1:2888:3888:observer",
        "server.1=a:2888:3888|b:2888:3888",
        "server.01=zk1:2888:3888",
        "server.126=zk1:2888:3888",
        "server.x=zk1:2888:3888",
        "Server.4=zk1:2888:3888",
        "server4=zk1:2888:3888",
        "clientPort=http",
        "clientPortAddress=10.0.0.1\nserver.1=a:1:2;10.0.0.2:2181",
        "tickTime=-1",
        "maxSessionTimeout=100",
        "peerType=observer",
        "group.1=1:2",
        "weight.1=0",
        "reconfigEnabled=true",
        "sslQuorum=true",
        "quorum.auth.enableSasl=true",
        "secureClientPort=2281",
        "ssl.clientAuth=need",
        "client.portUnification=true",
        "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        "requireClientAuthScheme=sasl",
        "sessionRequireClientSASLAuth=true",
        "zookeeper.sessionRequireClientSASLAuth=true",
        "enforce.auth.enabled=true",
        "DigestAuthenticationProvider.enabled=false",
    ],
)
def test_unsupported_property_stops_startup(line: str) -> None:
    with pytest.raises(ConfigError) as caught:
        plan(THREE + line, {"ZOO_MY_ID": "1"})
    assert caught.value.setting == line.partition("=")[0]


@pytest.mark.parametrize(
    "line",
    [
        "admin.enableServer=true",
        "admin.needClientAuth=true",
        "audit.accesslog=true",
        "DigestAuthenticationProvider.superDigest=super:secret",
        "jaasLoginRenew=3600000",
        "reconfigEnabled=true",
        "snapCount=1000",
    ],
)
def test_harmless_property_gets_a_warning(line: str) -> None:
    assert plan(line).warnings == (f"Ignoring unsupported settings: {line.partition('=')[0]}",)


@pytest.mark.parametrize("text", [None, "", "4", "one", "1 2"])
def test_myid_must_name_a_server(text: str | None) -> None:
    if text is not None:
        Path("myid").write_text(text)
    with pytest.raises(ConfigError, match="1, 2, 3"):
        plan(THREE, data_dir=".")


def test_myid_of_another_server_stops_startup() -> None:
    Path("myid").write_text("1")
    with pytest.raises(ConfigError, match="belongs to server 1"):
        plan(THREE, {"ZOO_MY_ID": "2"}, data_dir=".")


@pytest.mark.parametrize(
    "environ",
    [
        {
            "ZOO_MY_ID": "2",
            "ZOO_SERVERS": "server.1=a:2888:3888;2181 server.2=b:2888:3888;2182\nserver.3=c:2888:3888;2181",
        },
        {"ZOO_MY_ID": "2", "ZOO_PORT": "2182", "ZOO_CFG_EXTRA": THREE},
        {
            "ZOO_SERVER_ID": "2",
            "ZOO_PORT_NUMBER": "2182",
            "ZOO_SERVERS": "a:2888:3888, b:2888:3888,c:2888:3888",
        },
        {
            "ZOO_SERVER_ID": "2",
            "ZOO_CFG_clientPort": "2182",
            "ZOO_SERVERS": "c:2888:3888::3;a:2888:3888::1 b:2888:3888::2",
        },
        {
            "ZOOKEEPER_SERVER_ID": "2",
            "ZOOKEEPER_CLIENT_PORT": "2182",
            "ZOOKEEPER_SERVERS": '"a:2888:3888;b:2888:3888;c:2888:3888;"',
        },
        {
            "ZOOKEEPER_ID": "2",
            "ZOOKEEPER_SERVER_1": "a:2888:3888",
            "ZOOKEEPER_SERVER_2": "b:2888:3888;2182",
            "ZOOKEEPER_SERVER_3": "c:2888:3888",
        },
    ],
)
def test_variables_of_the_images_form_an_ensemble(environ: dict[str, str]) -> None:
    found = plan(None, environ | {"container": "docker"})
    assert {number: each[:3] for number, each in found.config.servers.items()} == {
        number: (host, 2888, 3888) for number, host in enumerate("abc", 1)
    }
    assert (found.server_id, found.listen, found.warnings) == (2, "0.0.0.0:2182", ())
    assert plan(None, environ).listen == "localhost:2182"  # Outside a container.
    assert plan("tickTime=100", environ).server_id == 2  # A file without servers does not make it standalone.


def test_other_image_variables_are_applied() -> None:
    Path("tick").write_text("300\n")
    environ = {
        "ZOO_TICK_TIME_FILE": "tick",
        "ZOO_DATA_DIR": "data",
        "ZOO_DATA_LOG_DIR": "log",
        "ZOOKEEPER_CLIENT_PORT_ADDRESS": "10.0.0.1",
        "ZOO_LISTEN_ALLIPS_ENABLED": "yes",
        "KAFKA_OPTS": "-Xmx1g -Dzookeeper.4lw.commands.whitelist=ruok -Dzookeeper.sasl.client=false",
        "ZOO_ENABLE_AUTH": "no",
        "ZOOKEEPER_SERVERS": "localhost:2181",
        "ZOOKEEPER_CLIENT_PORT": "tcp://10.0.0.1:2181",
        "ZOOKEEPER_TLS_SERVICE_HOST": "10.0.0.1",
    }
    found = plan(None, environ)
    assert (found.tick_ms, found.data_dir, found.log_dir) == (300, "data", os.path.realpath("log"))
    assert (found.listen, found.config.four_letter_words) == ("10.0.0.1:2181", {"ruok", "srvr"})
    assert found.config.listens_on_all_ips
    assert found.config.ignored == ("sasl.client (from KAFKA_OPTS)", "ZOOKEEPER_SERVERS", "ZOO_ENABLE_AUTH")


@pytest.mark.parametrize(
    "variable",
    [
        "ZOO_SERVERS=a,b,c",
        "ZOO_SERVERS=a:1:2::1,b:1:2::1",
        "ZOOKEEPER_SERVERS=a:2888;b:2888",
        "ZOOKEEPER_GROUPS=1:2:3",
        "ZOO_PEER_TYPE=observer",
        "ZOO_ENABLE_AUTH=yes",
        "ZOO_ENABLE_AUTH_FILE=/run/secrets/auth",
        "ZOO_ENABLE_QUORUM_AUTH=yes",
        "ZOO_TLS_CLIENT_ENABLE=true",
        "ZOO_TLS_QUORUM_KEYSTORE_PASSWORD=hunter2",
        "ZOO_CFG_EXTRA=tickTime=100 secureClientPort=2281",
        "ZOOKEEPER_SECURE_CLIENT_PORT=2182",
        "ZOOKEEPER_AUTH_PROVIDER_SASL=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        "ZOOKEEPER_SSL_QUORUM=true",
        "JVMFLAGS=-Xmx1g -Dzookeeper.sessionRequireClientSASLAuth=true",
        "SERVER_JVMFLAGS=-Djava.security.auth.login.config=server.conf",
        "KAFKA_OPTS=-Djava.security.auth.login.config==missing.conf",
        "EXTRA_ARGS=-DrequireClientAuthScheme=sasl",
    ],
)
def test_unsupported_variable_stops_startup(variable: str) -> None:
    Path("server.conf").write_text('Server { DigestLoginModule required user_kafka="hunter2"; };')
    name, _, value = variable.partition("=")
    with pytest.raises(ConfigError, match=name) as caught:
        plan(None, {name: value})
    assert "hunter2" not in str(caught.value)


def test_jaas_file_of_a_broker_does_not_request_sasl() -> None:
    Path("kafka.conf").write_text('KafkaServer { PlainLoginModule required user_a="b"; };')
    assert plan(None, {"KAFKA_OPTS": "-Djava.security.auth.login.config=kafka.conf"}).warnings == ()


def test_container_reads_a_mounted_file() -> None:
    Path("mounted.cfg").write_text(THREE)
    assert plan(None, {"container": "docker", "ZOO_MY_ID": "3"}).server_id == 3
    assert plan(None, {"ZOO_MY_ID": "3"}).server_id is None


def test_container_uses_the_volumes_of_the_image(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(zookeeper_variables, "VOLUMES", {"data": ("data", "log")})
    environ = {"container": "docker", "ZOO_MY_ID": "1"}
    os.mkdir("data")
    os.mkdir("log")
    assert (plan(None, environ).data_dir, plan(None, environ).log_dir) == ("data", os.path.realpath("log"))
    assert plan().data_dir == "./pykbroker-data/zk"
    os.mkdir("data/version-2")  # An earlier release kept the log here.
    assert plan(None, environ, data_dir="data").log_dir is None
    os.mkdir("log/version-2")
    assert plan(None, environ, data_dir="data").log_dir == os.path.realpath("log")
    os.makedirs("pykbroker-data/zk")
    assert plan(None, environ).data_dir == "./pykbroker-data/zk"
