"""The role of a `pykbroker serve` node in a metadata quorum, derived from its settings, its log directories and its host."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING

from pykbroker.assembly.voters_file import VotersFile
from pykbroker.base.machine.network import reaches_listener
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.addresses import bracket_host
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.image_variables import is_running_in_container
from pykbroker.config.kraft_quorum import (
    INITIAL_CONTROLLERS_FILE,
    SERVERS,
    VOTERS,
    QuorumPlan,
    plan_quorum_role,
)
from pykbroker.config.loading import MOUNTED_FILES, LoadedSettings
from pykbroker.config.metadata_exposure import (
    exposure_warnings,
    reject_authorizer_bypass,
    reject_remote_bypass,
)
from zk.ensemble.replica import ACCEPTED_EPOCH_FILE
from zk.storage import DATA_NAME

if TYPE_CHECKING:
    from pykbroker.config.paths import DataPaths

logger = get_logger("pykbroker.settings")


def plan_metadata_ports(
    config: BrokerConfig, paths: DataPaths, zookeeper_listen: str | None
) -> tuple[QuorumPlan | None, str | None]:
    """Return the node's quorum plan and the --zookeeper-listen that applies, and warn about ports that are exposed.

    Raises:
        StartError: The settings contradict each other, or a port would bypass the authorizer.
    """
    plan = plan_quorum(config, paths)
    listeners = () if plan is None else plan.listeners
    if plan is not None and zookeeper_listen is not None:
        if zookeeper_listen in (f"{bracket_host(each.host or '0.0.0.0')}:{each.port}" for each in listeners):
            zookeeper_listen = None  # The controller listener serves that address, with its own security.
        elif plan.is_ensemble_member or not plan.is_broker:
            logger.warning(
                "Ignoring --zookeeper-listen: voters serve the metadata on their controller listeners"
            )
            zookeeper_listen = None
    reject_authorizer_bypass(config, listeners, zookeeper_listen)
    if plan is not None and not listeners:
        reject_remote_bypass(config, *plan.outgoing)
    for warning in exposure_warnings(config, listeners, zookeeper_listen):
        logger.warning("%s", warning)
    return plan, zookeeper_listen


def with_rereading(
    plan: QuorumPlan, file: str | None, origins: Mapping[str, str], load: Callable[[], LoadedSettings]
) -> QuorumPlan:
    """Let a voter reread its list from the settings file, unless a variable or an option overrides the file."""
    origin = origins.get(VOTERS, file)
    if origin is None or origin not in (file, *MOUNTED_FILES):
        return plan
    return plan._replace(read_voters=VotersFile(origin, load, plan.voters).read)


def plan_quorum(config: BrokerConfig, paths: DataPaths) -> QuorumPlan | None:
    """Log and return the node's plan, or None if it has no role in a quorum. Raise ConfigError."""
    if not config.listing(VOTERS) and (initial := _initial_controllers(paths)):
        config = BrokerConfig({**config.given, VOTERS: initial})

    def is_local(bound_host: str, host: str) -> bool:
        reaches = reaches_listener(bound_host, host)
        # An unresolvable name may be a node that has not started yet. Assume that it is this node only if this node has
        # run standalone.
        return _has_standalone_metadata(paths) if reaches is None else reaches

    plan = plan_quorum_role(config, is_running_in_container(os.environ), is_local)
    if plan is None:
        return None
    voters = ", ".join(map(str, plan.voters))
    if plan.server_id is not None:
        logger.info(
            "This node is voter %d of %d in the metadata quorum (%s)",
            plan.server_id,
            len(plan.voters),
            voters,
        )
    elif "controller" in config.listing("process.roles"):
        logger.warning(
            "This controller is not a voter, so it stores no metadata: no address of %s (%s) leads to its controller"
            " listener. To make it one, list it there on all nodes, with the address that it has in advertised.listeners",
            SERVERS,
            voters,
        )
    else:
        logger.info("The metadata quorum is at %s", voters)
    return plan


def _initial_controllers(paths: DataPaths) -> str | None:
    for directory in paths.log_dirs:
        with suppress(OSError), open(f"{directory}/{INITIAL_CONTROLLERS_FILE}", encoding="utf-8") as file:
            return file.read().strip()
    return None


def _has_standalone_metadata(paths: DataPaths) -> bool:
    with suppress(OSError):
        names = os.listdir(f"{paths.store_dir}/{DATA_NAME}")
        return bool(names) and ACCEPTED_EPOCH_FILE not in names
    return False
