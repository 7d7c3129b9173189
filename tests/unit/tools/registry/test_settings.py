"""schema-registry.properties and SCHEMA_REGISTRY_* variables: each setting is used, ignored with a notice, or rejected."""

from __future__ import annotations

import json
import socket
import ssl
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import md5
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from pykbroker.base.tls.dev_certificates import DevCertificates, create_certificates
from pykbroker.errors import StartError
from pykbroker.testing import Broker
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.registry import settings as settings_module
from pykbroker.tools.registry.registry import Registry
from pykbroker.tools.registry.settings import (
    CommandLine,
    RegistrySettings,
    read_settings,
    reject_security_variables,
)
from tests.support.registry.rest_client import JSON, register, send
from tests.support.waiting import DEADLINE_S

SECRET = "planted-secret"
JAAS = f'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="{SECRET}";'


def variables(**values: str) -> dict[str, str]:
    return {f"SCHEMA_REGISTRY_{name}": value for name, value in values.items()}


def read(**values: str) -> RegistrySettings:
    return read_settings(variables(**values))


@contextmanager
def registry(broker: Broker, **values: str) -> Iterator[Registry]:
    defaults = {"KAFKASTORE_BOOTSTRAP_SERVERS": broker.bootstrap_servers, "LISTENERS": "http://127.0.0.1:0"}
    with read(**defaults | values).open() as opened:
        yield opened


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> DevCertificates:
    return create_certificates(str(tmp_path_factory.mktemp("tls")))


def basic_authentication(folder: Path, users: str, module: str = "PropertyFileLoginModule") -> dict[str, str]:
    (folder / "users").write_text(users)
    section = f'org.eclipse.jetty.jaas.spi.{module} required file="{(folder / "users").as_posix()}";'
    (folder / "jaas").write_text(f"Realm {{ {section} }};\nKafkaClient {{ {JAAS} }};")
    options = f"-Xmx1g -Djava.security.auth.login.config={(folder / 'jaas').as_posix()}"
    return {"AUTHENTICATION_METHOD": "BASIC", "AUTHENTICATION_REALM": "Realm", "OPTS": options}


def status_as(url: str, credentials: str) -> int:
    return send(url, "GET", "/subjects", Authorization=f"Basic {b64encode(credentials.encode()).decode()}")[0]


def post_over_tls(url: str, certificates: DevCertificates, client: str | None) -> Any:
    context = ssl.create_default_context(cafile=certificates.ca)
    if client is not None:
        context.load_cert_chain(client)
    connection = HTTPSConnection(urlsplit(url).netloc, timeout=DEADLINE_S, context=context)
    try:
        connection.request("POST", "/subjects/orders/versions", json.dumps({"schema": '"int"'}), JSON)
        return json.loads(connection.getresponse().read())
    finally:
        connection.close()


def test_options_override_variables_and_variables_override_the_file(tmp_path: Path) -> None:
    file = tmp_path / "schema-registry.properties"
    file.write_text(
        "listeners=http://0.0.0.0:8081\nkafkastore.bootstrap.servers=PLAINTEXT://a:1\nkafkastore.topic=_file\n"
        "avro.compatibility.level=none\nhost.name=registry\ndebug=false\n"
        "metadata.encoder.secret=REPLACE_ME_WITH_HIGH_ENTROPY_STRING\n"
        "resource.extension.class=io.confluent.dekregistry.DekRegistryResourceExtension\n"
    )
    given = variables(
        KAFKASTORE_TOPIC="_variable", SCHEMA_COMPATIBILITY_LEVEL="full", MASTER_ELIGIBILITY="false"
    )
    settings = read_settings(given, CommandLine(str(file), port=9))
    assert settings.listeners == (("0.0.0.0", 9, None),)
    assert settings.kafkastore.servers == "a:1"
    assert settings.options.topic.name == "_variable"
    assert settings.options.default_config == {"compatibilityLevel": "FULL"}
    assert (settings.options.advertised_host, settings.options.is_leader_eligible) == ("registry", False)
    for name in "listeners", "debug", "metadata.encoder.secret", "resource.extension.class":
        assert name in " ".join(settings.notices)


def test_variables_of_other_programs_change_nothing() -> None:
    given = variables(URL="https://a", BASIC_AUTH_USER_INFO="a:b", PORT="tcp://10.0.0.1:80", SERVICE_HOST="a")
    settings = read_settings(given, in_container=True)
    assert settings.listeners == (("localhost", 8081, None),)
    assert settings.notices == (
        "Ignoring SCHEMA_REGISTRY_BASIC_AUTH_USER_INFO, SCHEMA_REGISTRY_URL: it configures clients of a schema registry",
    )


@pytest.mark.parametrize(("in_container", "host"), [(True, "0.0.0.0"), (False, "localhost")])
def test_default_listener_is_public_only_in_a_container(in_container: bool, host: str) -> None:
    assert read_settings(variables(HOST_NAME="registry"), in_container=in_container).listeners[0].host == host


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("AUTHENTICATION_METHOD", "BASIC"),
        ("AUTHENTICATION_METHOD", "BEARER"),
        ("AUTHENTICATION_ROLES", "admin"),
        ("AUTENTICATION_METOD", "BASIC"),
        ("LISTENER", "https://127.0.0.1:1"),
        ("LISTENERS", "ftp://127.0.0.1:1"),
        ("LISTENER_NAME_HTTP_AUTHENTICATION_METHOD", "BASIC"),
        ("LISTENER_NAME_HTTP_SSL_CLIENT_AUTHENTICATION", "REQUIRED"),
        ("SSL_CLIENT_AUTH", "true"),
        ("SSL_CLIENT_AUTHENTICATION", "REQUIRED"),
        ("SSL_KEYSTORE_LOCATION", "registry.jks"),
        ("SSL_PROVIDER", "BCJSSE"),
        ("INTER_INSTANCE_PROTOCOL", "https"),
        (
            "RESOURCE_EXTENSION_CLASS",
            "io.confluent.kafka.schemaregistry.security.SchemaRegistrySecurityResourceExtension",
        ),
        ("REST_SERVLET_INITIALIZOR_CLASSES", "org.example.Filter"),
        ("CONFLUENT_SCHEMA_REGISTRY_AUTH_MECHANISM", "JETTY_AUTH"),
        ("OAUTHBEARER_JWKS_ENDPOINT_URL", "file:///keys"),
        ("METADATA_ENCODER_SECRET", SECRET),
        ("ENABLE_FIPS", "true"),
        ("OPTS", f"-Djavax.net.ssl.trustStorePassword={SECRET}"),
        ("KAFKASTORE_SECURITY_PROTOCOL", "TLS"),
        ("KAFKASTORE_SECURITY_PROTOCL", "SSL"),
        ("KAFKASTORE_SASL_JAAS_CONFIG", JAAS),
        ("KAFKASTORE_SASL_LOGIN_CALLBACK_HANDLER_CLASS", "org.example.Handler"),
        ("KAFKASTORE_SSL_TRUSTSTORE_LOCATION", "ca.jks"),
        ("KAFKASTORE_SSL_CRL_LOCATION", "crl.pem"),
        ("KAFKASTORE_CONNECTION_URL", "zookeeper:2181"),
        ("SCHEMA_COMPATIBILITY_LEVEL", "sideways"),
        ("KAFKASTORE_TOPIC_REPLICATION_FACTOR", "0"),
    ],
)
def test_setting_that_cannot_be_enforced_stops_startup(name: str, value: str) -> None:
    with pytest.raises(StartError) as raised:
        read(**{name: value})
    assert str(raised.value).startswith(f"SCHEMA_REGISTRY_{name}=")
    assert SECRET not in str(raised.value)


@pytest.mark.parametrize(
    "client",
    [
        {"security.protocl": "SSL"},
        {"sasl.username": "a"},
        {"security.protocol": "SSL", "ssl.crl.location": "a"},
    ],
)
def test_command_config_that_cannot_be_enforced_stops_startup(client: dict[str, str]) -> None:
    with pytest.raises(StartError, match=[*client][-1]):
        read_settings({}, CommandLine(command_config=ClientSettings(client)))


@pytest.mark.slower
def test_options_cannot_turn_security_off(tmp_path: Path, certificates: DevCertificates) -> None:
    with pytest.raises(StartError, match="contradicts --no-authentication"):
        read_settings(
            variables(**basic_authentication(tmp_path, "a: b")), CommandLine(no_authentication=True)
        )
    plaintext = CommandLine(command_config=ClientSettings({"security.protocol": "PLAINTEXT"}))
    with pytest.raises(StartError, match="contradicts"):
        read_settings(variables(KAFKASTORE_SECURITY_PROTOCOL="SSL"), plaintext)
    https = variables(LISTENERS="https://127.0.0.1:1", SSL_KEYSTORE_LOCATION=certificates.broker)
    assert read_settings(https, CommandLine(port=2)).listeners[0].tls is not None


def test_scheme_of_the_bootstrap_servers_is_enforced() -> None:
    assert read(KAFKASTORE_BOOTSTRAP_SERVERS="SSL://a:1,b:2").kafkastore.client.protocol == "SSL"
    with pytest.raises(StartError, match="no endpoint matches"):
        read(KAFKASTORE_BOOTSTRAP_SERVERS="SSL://a:1", KAFKASTORE_SECURITY_PROTOCOL="PLAINTEXT")


def test_command_that_reads_no_variables_rejects_security(tmp_path: Path) -> None:
    reject_security_variables(variables(HOST_NAME="registry"), "pykbroker dev")
    with pytest.raises(StartError, match="`pykbroker dev` does not configure"):
        reject_security_variables(variables(**basic_authentication(tmp_path, "a: b")), "pykbroker dev")


def test_missing_extra_is_logged(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setitem(settings_module.OPTIONAL_TYPES, "Protobuf", "not_installed.protobuf")
    read().log_notices()
    assert "This registry rejects Protobuf schemas" in caplog.text


def test_topic_group_and_defaults_take_effect(kafka_broker: Broker) -> None:
    given = {"KAFKASTORE_TOPIC": "_team", "SCHEMA_REGISTRY_GROUP_ID": "team", "MODE_MUTABILITY": "false"}
    with registry(kafka_broker, **given, SCHEMA_COMPATIBILITY_LEVEL="none") as opened:
        assert [register(opened.url, "orders", text) for text in ('"int"', '"string"')] == [1, 2]
        assert send(opened.url, "GET", "/config")[1]["compatibilityLevel"] == "NONE"
        assert send(opened.url, "PUT", "/mode", {"mode": "READONLY"})[1]["error_code"] == 42205
        assert opened.cluster_ids()[1] == "team"
    assert [*kafka_broker.topics] == ["_team"]


def test_basic_authentication_checks_password_and_role(kafka_broker: Broker, tmp_path: Path) -> None:
    users = (
        "plain: one,admin\nobfuscated: OBF:1v2j1uum1xtv1zej1zer1xtn1uvk1v1v, user, admin\n"
        f"hashed: MD5:{md5(b'three', usedforsecurity=False).hexdigest()},admin\nguest: four,user\n"
    )
    with registry(
        kafka_broker, **basic_authentication(tmp_path, users), AUTHENTICATION_ROLES="admin"
    ) as opened:
        assert send(opened.url, "GET", "/subjects")[0] == 401
        expected = {"plain:one": 200, "obfuscated:password": 200, "hashed:three": 200, "guest:four": 403}
        expected |= {"plain:two": 401, "plain:one,admin": 401, "hashed:": 401, "unknown:one": 401, "": 401}
        assert {credentials: status_as(opened.url, credentials) for credentials in expected} == expected


@pytest.mark.parametrize(
    ("users", "module"),
    [
        ("a: CRYPT:adpexzg3FUZAk,admin", "PropertyFileLoginModule"),
        ("a:", "PropertyFileLoginModule"),
        ("a: b", "LdapLoginModule"),
    ],
)
def test_unsupported_password_store_stops_startup(tmp_path: Path, users: str, module: str) -> None:
    with pytest.raises(StartError, match="must"):
        read(**basic_authentication(tmp_path, users, module))


def test_credentials_for_the_brokers_come_from_the_jaas_file(tmp_path: Path) -> None:
    sasl = {"KAFKASTORE_SECURITY_PROTOCOL": "SASL_PLAINTEXT", "KAFKASTORE_SASL_MECHANISM": "PLAIN"}
    assert (
        read(**basic_authentication(tmp_path, "a: b"), **sasl).kafkastore.client.values["sasl.jaas.config"]
        == JAAS
    )


@pytest.mark.slower
@pytest.mark.kafka(sasl="SCRAM-SHA-256", tls=True)
def test_kafkastore_settings_reach_a_secured_broker(kafka_broker: Broker) -> None:
    client = kafka_broker.client_settings("java")
    given = {
        f"KAFKASTORE_{name.upper().replace('.', '_')}": value.replace("\\", "\\\\")
        for name, value in client.items()
    }
    with registry(kafka_broker, **given) as opened:
        assert register(opened.url, "orders", '"int"') == 1


@pytest.mark.slower
def test_mutual_tls_is_enforced_and_used_to_forward_writes(
    kafka_broker: Broker, certificates: DevCertificates
) -> None:
    given = {
        "LISTENERS": "http://127.0.0.1:0,SECURE://127.0.0.1:0",
        "LISTENER_PROTOCOL_MAP": "SECURE:https",
        "INTER_INSTANCE_PROTOCOL": "https",
        "SSL_KEYSTORE_LOCATION": Path(certificates.java_broker).as_posix(),
        "SSL_KEYSTORE_PASSWORD": certificates.password,
        "SSL_TRUSTSTORE_LOCATION": Path(certificates.ca).as_posix(),
        "LISTENER_NAME_SECURE_SSL_CLIENT_AUTHENTICATION": "REQUIRED",
    }
    with (
        registry(kafka_broker, **given) as leader,
        registry(kafka_broker, **given, LEADER_ELIGIBILITY="false") as other,
    ):
        assert post_over_tls(leader.url, certificates, certificates.client)["id"] == 1
        with pytest.raises(OSError):  # noqa: PT011 - a TLS alert or a reset, whichever arrives first
            post_over_tls(leader.url, certificates, None)
        assert register(other.urls[1], "bills", '"long"') == 2
        assert other.start().election.leader == leader.identity


def test_expect_100_continue_gets_a_response_before_the_body(kafka_broker: Broker) -> None:
    with (
        registry(kafka_broker) as opened,
        socket.create_connection(opened.identity[:2], DEADLINE_S) as client,
    ):
        client.sendall(b"POST /subjects/a HTTP/1.1\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n")
        assert client.recv(100).startswith(b"HTTP/1.1 100 Continue")
