"""Run `pykbroker tap` in threads of the test process, and record what it sees."""

from __future__ import annotations

import threading

from pykbroker.cli.traffic.proxy_options import broker_connector
from pykbroker.tools.traffic.conversation import ExchangeListener
from pykbroker.tools.traffic.proxy import Tap
from pykbroker.tools.traffic.summary import ExchangeSummary, TopicNameCache
from tests.support.traffic.sample_messages import ExchangeCollector


class RunningTap:
    """A tap that runs in threads of this process. `seen` collects its exchanges and `notices` its messages."""

    def __init__(
        self, broker: str, config: str | None = None, listener: ExchangeListener | None = None
    ) -> None:
        self.seen = ExchangeCollector()
        self.notices: list[str] = []
        host, port = broker.rsplit(":", 1)
        connect = broker_connector(config)
        self.tap = Tap(
            (host, int(port)), ("127.0.0.1", 0), connect, listener or self.seen, self.notices.append
        )
        self._thread = threading.Thread(target=self.tap.run)
        self._thread.start()

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.tap.port}"

    def summaries(self) -> list[ExchangeSummary]:
        names = TopicNameCache()
        return [ExchangeSummary(each, names) for each in self.seen.exchanges]

    def close(self) -> None:
        if self._thread.is_alive():
            self.tap.close()
            self._thread.join()
