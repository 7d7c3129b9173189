"""Generate docs/tools/console.png, a screenshot of the console with sample orders.

python -m tests.programs.console_screenshot && pngquant --force --ext .png docs/tools/console.png
"""

from __future__ import annotations

import json
import tempfile
from pathlib import Path

from pykbroker.base.machine.clock import SystemClock
from pykbroker.testing import Broker
from pykbroker.tools.console.client_pool import ClientPool
from pykbroker.tools.console.listener import ConsoleListener
from pykbroker.tools.console.routes import ConsoleApi
from tests.support.chromium import Page
from tests.support.paths import ROOT

FILE = ROOT / "docs" / "tools/console.png"
SIZE = 1240, 760
COUNT = 12
ARTICLES = "lamp", "desk", "chair", "shelf"


def main() -> None:
    with Broker() as broker, ClientPool(broker.bootstrap_servers) as clients:
        broker.create_topic("orders", 3)
        now_ms = SystemClock().now_ms()
        for number in range(COUNT):
            customer = f"customer-{17 + number * 5 % 8}"
            order = {
                "order": 4100 + number,
                "customer": customer,
                "article": ARTICLES[number % len(ARTICLES)],
                "count": 1 + number % 3,
                "paid": number % 4 > 0,
            }
            at_ms = now_ms - 7321 * (COUNT - number)
            broker.produce(
                "orders", json.dumps(order), key=customer, partition=number % 3, timestamp_ms=at_ms
            )
        with (
            ConsoleListener(lambda: ConsoleApi(clients, None, may_write=True), 0) as console,
            tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder,
        ):
            page = Page(Path(folder))
            try:
                page.emulate_screen(*SIZE)
                page.open(f"{console.url}/#/topics/orders")
                page.wait(f"document.querySelectorAll('.open').length === {COUNT}")
                page.run("document.querySelectorAll('.open')[1].click()")
                page.wait("document.querySelector('.details pre')")
                FILE.write_bytes(page.screenshot())
            finally:
                page.close()


if __name__ == "__main__":
    main()
