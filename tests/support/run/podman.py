"""Give a second pykbroker the behaviors of Podman that could make a cleanup remove too much, or fail."""

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.engine.filters import parse_filters
from pykbroker.testing.docker.engine.server import Request
from pykbroker.testing.docker.engine.session import Session


def imitate_podman(session: Session) -> None:
    """Ignore label filters, which is worse than Podman 4's OR, and report a network in use with status 500."""

    def dispatch(request: Request) -> object:
        if "label" in parse_filters(request.query.get("filters", "")):
            del request.query["filters"]
        try:
            return request.serve()
        except HttpError as error:
            raise HttpError(500 if error.status == 403 else error.status, str(error)) from None

    session.socket.dispatch = dispatch
