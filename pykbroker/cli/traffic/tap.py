"""`pykbroker tap`: a proxy that prints the requests and responses between clients and brokers."""

from __future__ import annotations

import io
import sys
from collections.abc import Sequence
from difflib import get_close_matches
from fnmatch import fnmatchcase

from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import Options, flag, option, options
from pykbroker.cli.traffic.proxy_options import ProxyOptions, running_tap
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.traffic.file_input import read_file
from pykbroker.tools.traffic.summary import ExchangeSummary, api_name
from pykbroker.tools.traffic.viewer import Printer, Viewer, print_notice
from wire.catalog import apis


class View(Options):
    """The filters and the output format of `pykbroker tap`."""

    apis: tuple[str, ...] = option("--api NAME", "Show only this API, such as Produce; may be repeated.")
    topics: tuple[str, ...] = option("--topic NAME", "Show only this topic; * is a wildcard.")
    clients: tuple[str, ...] = option("--client ID", "Show only this client ID; * is a wildcard.")
    errors: bool = flag("Show only failed requests.")
    slower_than: float = option("MS", "Show only requests that took longer than this.", default=0)
    full: bool = flag("Print complete messages, as `python -m wire` does.")
    output: str = option(
        "", "Print each request as a line of text or of JSON.", shown_default="text", choices=["text", "json"]
    )

    def matches(self, about: ExchangeSummary) -> bool:
        return (
            (not self.apis or about.api.lower() in self.apis)
            and (not self.topics or any(matches_any(place.topic, self.topics) for place in about.partitions))
            and (not self.clients or matches_any(about.client_id or "", self.clients))
            and (not self.errors or bool(about.errors or about.notes))
            and (not self.slower_than or (about.exchange.latency_ms or 0) > self.slower_than)
        )


def matches_any(name: str, patterns: Sequence[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


@command(
    "pykbroker tap",
    "pykbroker tap --upstream kafka:9092 --listen 127.0.0.1:19092",
    "pykbroker tap --api Produce --api Fetch --topic 'orders*' --errors",
    "pykbroker tap --slower-than 100 --output json",
    "pykbroker tap --upstream kafka:9093 --upstream-config client.properties",
    "pykbroker tap --read capture.pcap --full",
)
def tap(
    proxy_options: ProxyOptions = options(ProxyOptions),
    capture: str | None = option(
        "--read FILE",
        "Read a packet capture (pcap, pcapng) or a recording instead of live traffic; - is standard input.",
    ),
    view: View = options(View),
) -> None:
    """Show the traffic between clients and brokers.

    Point the clients at the tap's address instead of the broker. Passwords and tokens are not shown.

    The tap cannot decrypt TLS. Connect the clients to it in plaintext, and give the broker's
    TLS settings with --upstream-config.
    """
    view.apis = tuple(map(parse_api_name, view.apis))
    if capture is not None:
        if capture == "-" and isinstance(sys.stdout, io.TextIOWrapper):
            sys.stdout.reconfigure(line_buffering=True)  # The input may be a live capture.
        read_file(capture, Printer(view), print_notice)
        return
    viewer = Viewer(view)
    with running_tap(proxy_options, viewer) as proxy:
        try:
            viewer.run()
        except OSError as error:  # The pager was closed, or the disk is full.
            viewer.close()
            if proxy.has_clients:
                print_notice(
                    f"Cannot print any more ({error.strerror}); forwarding continues until the clients disconnect, or Ctrl-C"
                )
                proxy.wait_until_idle()
            raise


def parse_api_name(name: str) -> str:
    known = {api_name(key).lower(): api_name(key) for key in apis()}
    normalized = name.lower().removesuffix("request")
    if normalized not in known:
        closest = get_close_matches(normalized, known, 1)
        hint = f"; did you mean {known[closest[0]]}?" if closest else ""
        raise CommandError(f"unknown API {name}{hint}", exit_code=2)
    return normalized
