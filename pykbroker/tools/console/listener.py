"""The console's listening port. The rest of the console is imported only when the first browser connects."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.localhost import LOCALHOST
from pykbroker.base.web.lazy_port import LOOPBACK_NAMES, LazyPort
from pykbroker.errors import ExitCode, StartError
from pykbroker.server.net.binding import explain_bind_error
from pykbroker.tools.console.server import ConsoleServer

if TYPE_CHECKING:
    from pykbroker.tools.console.routes import ConsoleApi

DEFAULT_PORT = 8092
TOKEN_BYTES = 18


class ConsoleListener:
    """Listens from construction until `close`.

    Args:
        get_api: Called for each API request.
        port: 0 picks a free port.
        requires_token: Require the access token even on a loopback address, because the console holds credentials. On
            any other address, the token is always required.
    """

    def __init__(
        self,
        get_api: Callable[[], ConsoleApi],
        port: int,
        host: str = LOCALHOST,
        requires_token: bool = False,
    ) -> None:
        self._get_api = get_api
        self.is_local = host in LOOPBACK_NAMES
        has_token = requires_token or not self.is_local
        self.token = SystemClock().random_bytes(TOKEN_BYTES).hex() if has_token else None
        try:
            self.port = LazyPort(host, port, self._serve, "pykbroker console")
        except OSError as error:
            raise StartError(
                f"cannot open the console on port {port}: {explain_bind_error(error, port)}",
                ExitCode.UNAVAILABLE,
            ) from error

    @property
    def url(self) -> str:
        """The console's link. The token is in the URL fragment, which browsers do not send."""
        return self.port.url if self.token is None else f"{self.port.url}/#token={self.token}"

    def _serve(self, port: LazyPort) -> None:
        ConsoleServer(port, self._get_api, self.is_local, self.token).serve()

    def close(self) -> None:
        self.port.close()

    def __enter__(self) -> ConsoleListener:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
