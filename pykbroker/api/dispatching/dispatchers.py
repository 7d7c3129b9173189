"""Choose the dispatcher that fits a broker's settings."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.api.dispatch import Dispatcher
from pykbroker.api.dispatching.bound_apis import HandlerWrapper

if TYPE_CHECKING:
    from pykbroker.api.services import Services


def new_dispatcher(broker: Services, *wrappers: HandlerWrapper) -> Dispatcher:
    """Return a dispatcher for pykbroker's own API versions, or for those of the emulated release."""
    uses_construct = broker.config.text("pykbroker.codec") == "construct"
    if broker.config.release is None:
        return Dispatcher(broker, *wrappers, uses_construct=uses_construct)

    # The late import keeps the module out of a normal startup.
    from pykbroker.api.emulation.emulated_versions import EmulatingDispatcher  # noqa: PLC0415

    return EmulatingDispatcher(broker, *wrappers, uses_construct=uses_construct)
