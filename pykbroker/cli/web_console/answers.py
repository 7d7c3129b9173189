"""The routes of the console's JSON API."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.cli.web_console import brokers, changes, groups, records, topics
from pykbroker.cli.web_console.asked import AskedValues
from pykbroker.cli.web_console.clusters import Clusters
from pykbroker.client.cluster import Cluster
from pykbroker.client.connection import LoginFailed
from pykbroker.client.failure import Missing, NotReached
from pykbroker.client.settings import ClientSettings
from pykbroker.errors import ExitCode, StartError
from pykbroker.machine.web_server import HttpError

if TYPE_CHECKING:
    from pykbroker.registry.values.client import RegistryClient
    from pykbroker.testing.broker_pool import BrokerPool
    from pykbroker.testing.requests import Requests

Handler = Callable[[Cluster, AskedValues], Any]

LOOKS: Mapping[str, Handler] = {
    "cluster": brokers.show_cluster,
    "brokers": brokers.list_brokers,
    "topics": topics.list_topics,
    "topic": topics.show_topic,
    "settings": topics.show_settings,
    "records": records.list_records,
    "record": records.show_record,
    "readers": groups.list_readers,
    "groups": groups.list_groups,
    "group": groups.show_group,
    "lags": groups.list_lags,
}
POST_ROUTES: Mapping[str, Handler] = {
    "create-topic": changes.make_topic,
    "delete-topic": changes.delete_topic,
    "change-setting": changes.change_setting,
    "produce": changes.write_record,
    "reset-group": changes.reset_group,
}


class Answers(NamedTuple):
    """Dispatches API requests to their handlers.

    Attributes:
        requests: The request log of the broker that `pykbroker dev` runs in this process.
        may_write: Whether POST routes are allowed (`--write`).
        further: The additional brokers that tests have started in `pykbroker dev`.
        schemas: The schema registry for decoding and encoding records.
    """

    clusters: Clusters
    requests: Requests | None
    may_write: bool
    further: BrokerPool | None = None
    schemas: RegistryClient | None = None

    def to(self, method: str, name: str, values: Mapping[str, Any]) -> Any:
        params = AskedValues(values, self.schemas)
        if method == "POST" and name in POST_ROUTES:
            if not self.may_write:
                raise HttpError(403, "the console is read-only; start it with `pykbroker console --write`")
            return self.clusters.change(lambda cluster: POST_ROUTES[name](cluster, params))
        if method == "GET" and name in LOOKS:
            return self._get(name, params)
        if method == "GET" and name in ("requests", "request") and self.requests is not None:
            from pykbroker.cli.web_console.client_requests import list_requests, show_request

            return (list_requests if name == "requests" else show_request)(self.requests, params)
        raise HttpError(404, "the console has no such page")

    def _get(self, name: str, params: AskedValues) -> Any:
        address, lags = self.clusters.bootstrap_server, self.clusters.lags
        try:
            result = self.clusters.look(lambda cluster: LOOKS[name](cluster, params))
        except NotReached:
            lags.break_off(address)
            raise
        if name == "cluster":
            return result | self._console_info()
        if name == "lags":
            lags.note(address, result)
            return {}
        if name == "group":
            lags.note(address, {result["name"]: result["lag"]})
            return result | {"lags": lags.of(address, result["name"])}
        return result

    def about(self, broker: str, method: str, name: str, values: Mapping[str, Any]) -> Any:
        """Handle a request for one of the additional brokers."""
        target = self.further and self.further.all().get(broker)
        if not target:
            raise NotReached(f"Broker {broker[:200]} is not running.")
        settings = ClientSettings(target.client_settings("java"))
        with Clusters(target.bootstrap_servers, settings, self.clusters.lags) as clusters:
            api = self._replace(clusters=clusters, requests=target.requests, schemas=None)
            result = api.to(method, name, values)
        return result | {"name": broker} if name == "cluster" else result

    def _console_info(self) -> dict[str, Any]:
        return {
            "address": self.clusters.bootstrap_server,
            "may_write": self.may_write,
            "has_schemas": self.schemas is not None,
            "has_requests": self.requests is not None,
            "name": None,
            "further": sorted(self.further.all()) if self.further else [],
        }


def status_of(error: StartError) -> tuple[int, str]:
    """Return the HTTP status for an error, and the `kind` by which the page chooses its heading."""
    if isinstance(error.__cause__, LoginFailed):
        return 502, "login"
    if isinstance(error, Missing):
        return 404, "missing"
    if error.exit_code == ExitCode.UNAVAILABLE:
        return 503, "unreachable"
    return (400, "wrong") if error.exit_code in (2, ExitCode.CONFIG) else (409, "refused")
