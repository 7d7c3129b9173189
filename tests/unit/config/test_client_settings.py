"""Client settings under Kafka's names and under librdkafka's."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.config.jaas import OAUTH_MODULE, SCRAM_MODULE
from pykbroker.errors import ConfigError, StartError
from pykbroker.tools.client.setting_names import CLIENT_SETTING_NAMES, to_librdkafka
from pykbroker.tools.client.settings import ClientSettings, read_client_settings
from tests.support.clocks import CountingClock

CLOCK = CountingClock()


def test_jaas_and_librdkafka_credentials_are_equivalent(tmp_path: Path) -> None:
    common = "security.protocol=sasl_ssl\n"
    kafkas = (
        f'sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={SCRAM_MODULE} required username="a" password="b";'
    )
    librdkafkas = "sasl.mechanisms=SCRAM-SHA-256\nsasl.username=a\nsasl.password=b"
    first = []
    for text in (kafkas, librdkafkas):
        (tmp_path / "client.properties").write_text(common + text)
        settings = read_client_settings(str(tmp_path / "client.properties"))
        assert settings.protocol == "SASL_SSL"
        credentials = settings.sasl_credentials(CountingClock())
        assert credentials is not None
        first.append((credentials.mechanism, credentials.create_client("localhost").initial_response()))
    assert first[0] == first[1]


def test_librdkafka_tls_settings_map_to_kafkas(tmp_path: Path) -> None:
    (tmp_path / "key").write_text("a key")
    given = {
        "ssl.ca.location": "ca.pem",
        "ssl.key.location": str(tmp_path / "key"),
        "security.protocol": "ssl",
    }
    settings = ClientSettings(given)
    assert settings.values["ssl.truststore.location"] == "ca.pem"
    assert settings.values["ssl.keystore.key"] == "a key"
    assert settings.sasl_credentials(CLOCK) is None


def test_protocol_defaults_to_plaintext_without_a_file() -> None:
    assert read_client_settings(None).protocol == "PLAINTEXT"


def test_invalid_client_settings_are_reported() -> None:
    with pytest.raises(ConfigError, match="give one of PLAINTEXT, SSL"):
        ClientSettings({"security.protocol": "TLS"})
    with pytest.raises(StartError, match="No such file"):
        read_client_settings("missing.properties")
    credentials = {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-256"}
    with pytest.raises(ConfigError, match="SCRAM-SHA-256 user name or password is missing"):
        ClientSettings(credentials).sasl_credentials(CLOCK)


OAUTH = {"security.protocol": "SASL_SSL", "sasl.mechanism": "OAUTHBEARER"}


@pytest.mark.parametrize(
    ("given", "notice"),
    [
        (
            {"ssl.ca.location": "ca.pem"},
            "ssl.truststore.location, which has no effect with security.protocol=PLAINTEXT",
        ),
        ({"security.protocol": "SSL", "sasl.username": "a"}, "sasl.username, which has no effect"),
        (
            OAUTH | {"sasl.username": "a"},
            "sasl.username, which commands do not use with sasl.mechanism=OAUTHBEARER",
        ),
        (
            OAUTH | {"sasl.oauthbearer.extensions": "a=b"},
            "sasl.oauthbearer.extensions, which commands do not use",
        ),
        (OAUTH | {"sasl.login.class": "com.example.Login"}, "sasl.login.class, which commands do not use"),
        (OAUTH | {"ssl.protocol": "TLSv1.2"}, "ssl.protocol, which applies only to Java"),
        (
            OAUTH | {"sasl.jaas.config": f'{OAUTH_MODULE} required extension_a="b";'},
            "the option extension_a in",
        ),
    ],
)
def test_security_setting_without_effect_causes_a_notice(given, notice, capsys) -> None:
    read_client_settings(None, given)
    assert f"Ignoring {notice}" in capsys.readouterr().err


@pytest.mark.parametrize(
    "name", ["ssl.crl.location", "ssl.sigalgs.list", "ssl.provider", "security.providers"]
)
def test_tls_restriction_that_cannot_be_enforced_is_an_error(name) -> None:
    with pytest.raises(ConfigError, match=f"{name}=.*cannot enforce"):
        read_client_settings(None, {"security.protocol": "SSL", name: "x"})


def test_applied_and_default_security_settings_cause_no_notice(capsys) -> None:
    given = {"https.ca.location": "ca.pem", "sasl.oauthbearer.method": "oidc", "ssl.protocol": "TLSv1.3"}
    read_client_settings(None, OAUTH | given | {"ssl.crl.location": ""})
    assert capsys.readouterr().err == ""


def test_no_security_setting_bypasses_the_check() -> None:
    passed_on = to_librdkafka(dict.fromkeys(CLIENT_SETTING_NAMES, "1"))
    assert [name for name in passed_on if {"ssl", "sasl", "https", "security"} & {*name.split(".")}] == []
