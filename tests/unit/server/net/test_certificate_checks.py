"""New certificates replace a listener's current ones only if they work, and the log warns before they expire."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest
import trio
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.files import DiskFiles
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.server.net.certificate_reloader import CHECK_INTERVAL_S, DAY_S, CertificateReloader
from pykbroker.server.net.listener_tls import ListenerTls, RefusedCertificates
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.certificates import FUTURE, IS_CA, PAST, hosts, issue
from tests.support.handlers.tls_listener import run_on_virtual_time

KEY, TRUSTED = "ssl.keystore.key", "ssl.truststore.certificates"
CA, NEW_CA = issue("CA", extensions=[IS_CA]), issue("New CA", extensions=[IS_CA])
B0 = [hosts("b0")]
SERVER_ONLY = [*B0, x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])]
CURRENT = {
    KEY: issue("node", CA, B0).with_key,
    TRUSTED: CA.pem,
    "ssl.client.auth": "required",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:CN=node;User:CN=successor",
}


def settings(changes: dict[str, str]) -> ListenerSettings:
    return ListenerSettings(BrokerConfig(CURRENT | changes), "SSL")


def listener(changes: dict[str, str], is_inter_broker: bool = True) -> ListenerTls:
    return ListenerTls(settings(changes), DiskFiles(), False, is_inter_broker, "b0")


def seconds(year: int) -> int:
    return int(datetime(year, 1, 1, tzinfo=UTC).timestamp())


@pytest.mark.parametrize(
    ("changes", "reason", "on_any_listener"),
    [
        ({KEY: issue("node", CA, B0, PAST).with_key}, "expired on 2002-01-01 00:00:00 UTC", True),
        ({KEY: issue("node", CA, B0, FUTURE).with_key}, "not valid before 2200-01-01", True),
        (
            {KEY: issue("node", CA, [hosts("b1")]).with_key},
            "clients of b0 would reject.*ssl.allow.san.changes",
            True,
        ),
        ({KEY: issue("node", NEW_CA, B0).with_key}, f"^{KEY}=.hidden.: .*first add the new one", False),
        ({TRUSTED: NEW_CA.pem}, f"^{TRUSTED}=.hidden.: .*first add the new one", False),
        (
            {KEY: issue("node", NEW_CA, B0).with_key, TRUSTED: CA.pem + NEW_CA.pem},
            "the current certificates",
            False,
        ),
        ({KEY: issue("node", CA, SERVER_ONLY).with_key}, "must include clientAuth", False),
        ({KEY: issue("other", CA, B0).with_key}, "from User:CN=node to User:CN=other", False),
    ],
    ids=["expired", "early", "host", "untrusted", "trust store", "both at once", "purpose", "principal"],
)
def test_replacement_that_would_break_connections_is_rejected(
    changes: dict[str, str], reason: str, on_any_listener: bool
) -> None:
    for is_inter_broker in (True, False):
        tls = listener({}, is_inter_broker)
        before = tls.context
        if is_inter_broker or on_any_listener:
            with pytest.raises(RefusedCertificates, match=reason):
                tls.replace(settings(changes))
            assert tls.context is before
        else:
            tls.replace(settings(changes))
            assert tls.context is not before


@pytest.mark.parametrize(
    "steps",
    [
        [{}, {KEY: issue("node", CA, B0).with_key}],
        [{}, {KEY: issue("successor", CA, B0).with_key}],
        [{}, {KEY: issue("other", CA, B0).with_key, "ssl.allow.dn.changes": "true"}],
        [{}, {KEY: issue("node", CA, [hosts("b1")]).with_key, "ssl.allow.san.changes": "true"}],
        [
            {},
            {TRUSTED: CA.pem + NEW_CA.pem},
            {KEY: issue("node", NEW_CA, B0).with_key},
            {TRUSTED: NEW_CA.pem},
        ],
        [
            {KEY: issue("node", CA, B0, PAST).with_key},
            {TRUSTED: NEW_CA.pem},
            {KEY: issue("node", NEW_CA, B0).with_key},
        ],
    ],
    ids=["renewal", "super user", "allowed subject", "allowed host", "CA rotation", "repair"],
)
def test_replacement_is_accepted(steps: list[dict[str, str]]) -> None:
    changes, *later = steps
    tls = listener(changes)
    for step in later:
        changes, before = changes | step, tls.context
        tls.replace(settings(changes))
        assert tls.context is not before


@pytest.mark.slower
def test_certificate_that_is_not_valid_yet_is_loaded_when_it_is(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "node.pem"
    file.write_text(CURRENT[KEY])
    config = BrokerConfig({"ssl.keystore.location": str(file)})
    tls = ListenerTls(ListenerSettings(config, "SSL"), DiskFiles(), uses_sasl=False)
    first = tls.context

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(CertificateReloader({"SSL": tls}, lambda: config, InlineThreads()).run)
            file.write_text(issue("a later node", CA, B0, FUTURE).with_key)
            await trio.sleep(3.5 * CHECK_INTERVAL_S)
            assert tls.context is first
            assert sum("not valid before" in each for each in caplog.messages) == 1
            monkeypatch.setattr(SystemClock, "now_ms", lambda self: seconds(FUTURE[0]) * 1000)
            await trio.sleep(CHECK_INTERVAL_S)
            assert tls.context is not first
            nursery.cancel_scope.cancel()

    run_on_virtual_time(main)


def test_log_warns_daily_before_the_expiry_and_at_once_after_it(caplog: pytest.LogCaptureFixture) -> None:
    ca = issue("CA", extensions=[IS_CA], years=(2001, 2150))
    tls = listener({KEY: issue("node", ca, B0, (2001, 2100)).with_key, TRUSTED: ca.pem})
    reloader = CertificateReloader({"SSL": tls}, BrokerConfig, InlineThreads())

    def logged(now_s: float) -> list[str]:
        caplog.clear()
        reloader.warn_about_expiry(int(now_s))
        return [each.partition(";")[0] for each in caplog.messages]

    end_s, warning = seconds(2100), "The certificate of listener SSL expires on 2100-01-01 00:00:00 UTC"
    assert logged(end_s - 31 * DAY_S) == []
    assert logged(end_s - 29 * DAY_S) == [warning]
    assert logged(end_s - 28.5 * DAY_S) == []
    assert logged(end_s - 60) == [warning]
    assert logged(end_s + 1) == [warning.replace("expires", "expired") + ", so new connections fail"]
    assert "The CA certificate of listener SSL expires on 2150-01-01 00:00:00 UTC" in logged(
        seconds(2150) - DAY_S
    )


def test_expiry_of_the_ca_is_that_of_the_first_issuer_to_expire() -> None:
    intermediate = issue("Intermediate", CA, [IS_CA], years=(2001, 2150))
    unrelated = issue("Unrelated", extensions=[IS_CA], years=PAST)
    own = issue("node", intermediate, B0)
    tls = listener({KEY: own.with_key + intermediate.pem, TRUSTED: unrelated.pem + CA.pem})
    assert {role: each.not_after_s for role, each in tls.loaded.expiring()} == {
        "own": seconds(2201),
        "ca": seconds(2150),
    }
