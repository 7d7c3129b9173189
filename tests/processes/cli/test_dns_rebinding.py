"""A web page whose host name points to this machine reads nothing from the HTTP ports of `pykbroker dev`."""

import json

import pytest

from pykbroker_conformance.harness.process import free_port
from tests.support import chromium
from tests.support.json_http import request_json
from tests.support.processes.process import ServerProcess
from tests.support.waiting import eventually

DISGUISE = {"User-Agent": "curl/8.5.0", "Accept-Language": "", "Sec-Fetch-Mode": "cors"}


@pytest.fixture(scope="module")
def urls(tmp_path_factory):
    """Return a URL of each port, with {} in place of the host."""
    registry, control, console, metrics = (free_port() for _ in range(4))
    options = {"schema-registry": registry, "control": f"0.0.0.0:{control}", "console": console, "port": 0}
    arguments = [f"--{name}={value}" for name, value in options.items()]
    arguments.append(f"--set=pykbroker.metrics.listen={metrics}")
    folder = tmp_path_factory.mktemp("dev")
    with ServerProcess(folder, *arguments, command="dev", default_options=False) as dev:
        dev.start()
        eventually(lambda: "\n" in dev.out)
        paths = {registry: "/subjects", control: "/health", console: "/api/topics", metrics: "/live"}
        yield [f"http://{{}}:{port}{path}" for port, path in paths.items()]


@pytest.mark.skipif(chromium.PATH is None, reason="needs Chromium on the PATH")
def test_browser_is_served_under_an_address_but_not_under_a_foreign_name(urls, tmp_path):
    page = chromium.Page(
        tmp_path, "--host-resolver-rules=MAP page.example.com 127.0.0.1", "--no-proxy-server"
    )
    try:
        for url in urls:
            for host, status in ("127.0.0.1", 200), ("page.example.com", 403):
                own_url = url.format(host)
                page.open(own_url)
                page.wait(f"location.href == {json.dumps(own_url)}")
                assert page.run("performance.getEntriesByType('navigation')[0].responseStatus") == status, (
                    own_url
                )
                if "/api/" not in url:  # The console's own policy lets no script of an API response run.
                    request = f"fetch(location.href, {{headers: {json.dumps(DISGUISE)}}})"
                    assert page.run(f"{request}.then(response => response.status)") == status, own_url
    finally:
        page.close()


def test_registry_serves_a_program_under_any_name(urls):
    url = urls[0].format("127.0.0.1")
    assert request_json(url, "GET", "/subjects", None, {"Host": "schemas.example.com"}) == (200, [])
