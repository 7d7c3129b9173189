"""The routes of the console's JSON API."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from copy import copy
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.base.web.web_server import HttpError
from pykbroker.errors import ExitCode, StartError
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import AuthenticationFailed, BrokerUnavailable, NotFound
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.console import (
    access,
    brokers,
    changes,
    download,
    groups,
    opened_record,
    produce,
    record_encoding,
    records,
    schemas,
    topics,
)
from pykbroker.tools.console.client_pool import BrokerUnresponsive, ClientPool
from pykbroker.tools.console.client_requests import list_requests, show_request
from pykbroker.tools.console.params import Params
from pykbroker.tools.console.pending_changes import apply_change, previewed

if TYPE_CHECKING:
    from pykbroker.tools.console.dev_brokers import DevBrokers, RequestLog
    from pykbroker.tools.registry.values.client import RegistryClient

Handler = Callable[[Cluster, Params], Any]

COMMAND_CONFIG_ADVICE = re.compile(r"(?:, or [^;,]*|; [^;,]*|; if [^;]*| \([^;(]*)--command-config[^;]*")
"""The clause of an error message that advises an option which `pykbroker dev` lacks."""
ERROR_FIELDS = ("error", "trouble", "unknown_because")
"""The fields in which a successful response reports that one of its parts has failed."""

GET_ROUTES: Mapping[str, Handler] = {
    "cluster": brokers.show_cluster,
    "brokers": brokers.list_brokers,
    "broker-settings": brokers.show_settings,
    "acls": access.list_acls,
    "users": access.list_users,
    "topics": topics.list_topics,
    "topic": topics.show_topic,
    "settings": topics.show_settings,
    "records": records.list_records,
    "record": opened_record.show_record,
    "record-lines": download.list_lines,
    "readers": groups.list_topic_groups,
    "groups": groups.list_groups,
    "group": groups.show_group,
    "lags": groups.list_lags,
}
POST_ROUTES: Mapping[str, Handler] = {
    "create-topic": previewed(changes.plan_topic_creation),
    "delete-topic": previewed(changes.plan_topic_deletion),
    "change-setting": previewed(changes.plan_setting_change),
    "produce": previewed(produce.plan_record),
    "reset-group": previewed(changes.plan_group_reset),
    "delete-group": previewed(changes.plan_group_deletion),
    "apply": apply_change,
}
REGISTRY_ROUTES: Mapping[str, Callable[[Params], Any]] = {
    "subjects": schemas.list_subjects,
    "subject": schemas.show_subject,
    "topic-subjects": record_encoding.show_topic_subjects,
}


class ConsoleApi(NamedTuple):
    """Dispatches API requests to their handlers.

    Attributes:
        requests: The request log of the broker that `pykbroker dev` runs in this process.
        may_write: Whether POST routes are allowed (`--write`).
        additional_brokers: The additional brokers that tests have started in `pykbroker dev`.
        schemas: The schema registry for decoding and encoding records.
    """

    pool: ClientPool
    requests: RequestLog | None
    may_write: bool
    additional_brokers: DevBrokers | None = None
    schemas: RegistryClient | None = None

    def handle(self, method: str, name: str, values: Mapping[str, Any]) -> Any:
        is_in_dev = self.requests is not None
        if not is_in_dev:
            return self._dispatch(method, name, values)
        try:
            return without_command_config_advice(self._dispatch(method, name, values))
        except StartError as error:
            error.args = (COMMAND_CONFIG_ADVICE.sub("", str(error)),)
            raise

    def _dispatch(self, method: str, name: str, values: Mapping[str, Any]) -> Any:
        registry = copy(self.schemas)
        if registry is not None:
            registry.forget_schemas()  # The registry may have been emptied since the previous request.
        params = Params(values, registry)
        if method == "POST" and name in POST_ROUTES:
            if not self.may_write:
                raise HttpError(403, "the console is read-only; start it with `pykbroker console --write`")
            return self.pool.run_once(lambda cluster: POST_ROUTES[name](cluster, params))
        if method == "GET" and name in GET_ROUTES:
            return self._get(name, params)
        if method == "GET" and name in REGISTRY_ROUTES:
            return REGISTRY_ROUTES[name](params)
        if method == "GET" and name in ("requests", "request") and self.requests is not None:
            return (list_requests if name == "requests" else show_request)(self.requests, params)
        raise HttpError(404, "the console has no such page")

    def _get(self, name: str, params: Params) -> Any:
        address, lags = self.pool.bootstrap_server, self.pool.lags
        try:
            result = self.pool.read(lambda cluster: GET_ROUTES[name](cluster, params))
        except BrokerUnavailable:
            if name == "lags":
                lags.record_all(address, {})
            raise
        if name == "cluster":
            return result | self._console_info()
        if name == "lags":
            lags.record_all(address, result)
            return {}
        if name == "group":
            lags.record(address, {result["name"]: result["lag"]})
            return result | {"lags": lags.points(address, result["name"])}
        return result

    def handle_for_broker(self, broker: str, method: str, name: str, values: Mapping[str, Any]) -> Any:
        """Handle a request for one of the additional brokers."""
        target = self.additional_brokers and self.additional_brokers.all().get(broker)
        if not target:
            raise BrokerUnavailable(f"Broker {broker[:200]} is not running.")
        settings = ClientSettings(target.client_settings("java"))
        with ClientPool(target.bootstrap_servers, settings, self.pool.lags) as clusters:
            api = self._replace(pool=clusters, requests=target.requests, schemas=None)
            result = api.handle(method, name, values)
        return result | {"name": broker} if name == "cluster" else result

    def _console_info(self) -> dict[str, Any]:
        return {
            "address": self.pool.bootstrap_server,
            "may_write": self.may_write,
            "has_schemas": self.schemas is not None,
            "has_requests": self.requests is not None,
            "name": None,
            "further": sorted(self.additional_brokers.all()) if self.additional_brokers else [],
        }


def without_command_config_advice(value: Any, field: str = "") -> Any:
    """Return a response, or the value of its `field`, without COMMAND_CONFIG_ADVICE in its ERROR_FIELDS."""
    if isinstance(value, dict):
        return {name: without_command_config_advice(each, name) for name, each in value.items()}
    if isinstance(value, list):
        return [without_command_config_advice(each) for each in value]
    if isinstance(value, str) and field in ERROR_FIELDS:
        return COMMAND_CONFIG_ADVICE.sub("", value)
    return value


def status_of(error: StartError) -> tuple[int, str]:
    """Return the HTTP status for an error, and the `kind` by which the page chooses its heading."""
    if isinstance(error.__cause__, AuthenticationFailed):
        return 502, "login"
    if isinstance(error, NotFound):
        return 404, "missing"
    if isinstance(error, schemas.RegistryError):
        return 502, "registry"
    if isinstance(error, BrokerUnresponsive):
        return 503, "unresponsive"
    if error.exit_code == ExitCode.UNAVAILABLE:
        return 503, "unreachable"
    return (400, "wrong") if error.exit_code in (2, ExitCode.CONFIG) else (409, "refused")
