"""HTTP ports without authentication reject a web page's host name, and serve every name that a user's program needs."""

import pytest

from pykbroker.base.web.host_check import VARIABLE, HostCheck

BROWSER = {"user-agent": "Mozilla/5.0 (X11; Linux x86_64)", "accept-language": "en"}
POWERSHELL = "Mozilla/5.0 (Windows NT 10.0; Microsoft Windows 10.0.19045; en-US) PowerShell/7.4.1"
DISGUISED_BROWSERS = [{"user-agent": each, "accept-language": ""} for each in ("curl/8.5.0", POWERSHELL)]
PROGRAMS = [
    {"user-agent": "Prometheus/2.42.0"},
    {"user-agent": "node", "accept-language": "*", "sec-fetch-mode": "cors"},
    {"user-agent": POWERSHELL},
    {},
]
LOOPBACK = ["localhost", "LOCALHOST:8081", "127.0.0.1:8081", "[::1]:8081"]
PRIVATE = [
    "10.0.0.7",
    "[2001:db8::1]:80",
    "kafka:9090",
    "host.docker.internal",
    "registry.ci.svc.cluster.local",
]
FOREIGN = [
    "page.example.com",
    "localhost.example.com:80",
    "127.0.0.1.example.com",
    "127.1.1.1.1",
    "internal.example.",
]


@pytest.mark.parametrize("host", [*LOOPBACK, *PRIVATE, "Registry.Example.com:8081"])
def test_browser_is_served_under_a_private_or_configured_name(host):
    assert HostCheck(["registry.example.com"]).rejection(BROWSER | {"host": host}) is None


@pytest.mark.parametrize("host", FOREIGN)
def test_foreign_name_is_rejected_only_for_a_browser(host):
    check = HostCheck(["registry.example.com"])
    for headers in (BROWSER, *DISGUISED_BROWSERS):
        assert VARIABLE in check.rejection(headers | {"host": host})
    for headers in PROGRAMS:
        assert check.rejection(headers | {"host": host}) is None


def test_port_for_this_machine_accepts_only_loopback_names_from_any_client():
    check = HostCheck(is_local_only=True)
    assert [
        host for host in (*LOOPBACK, *PRIVATE, *FOREIGN, "") if not check.rejection({"host": host})
    ] == LOOPBACK


@pytest.mark.parametrize("is_local_only", [False, True])
def test_variable_allows_the_host_of_a_reverse_proxy(monkeypatch, is_local_only):
    def allowed():
        check = HostCheck(is_local_only=is_local_only)
        return [host for host in FOREIGN if check.rejection(BROWSER | {"host": host}) is None]

    monkeypatch.setenv(VARIABLE, "proxy.example.com, Page.Example.com:443")
    assert allowed() == ["page.example.com"]
    monkeypatch.setenv(VARIABLE, "*")
    assert allowed() == FOREIGN
