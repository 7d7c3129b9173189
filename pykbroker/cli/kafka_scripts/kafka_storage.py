"""`pykbroker kafka-storage`: takes the options of kafka-storage.sh, and prints its lines.

A broker makes its log directories itself: `format` only names the cluster that begins with its first start.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

from pykbroker.cli.kafka_scripts.script import refuse_action, script, unused
from pykbroker.cli.options import argument, flag, option
from pykbroker.cli.tables import say_lines
from pykbroker.client.failure import Failed

REFUSED = dict.fromkeys(
    ["version-mapping", "feature-dependencies"], "Kafka's own script tells it, of Kafka's releases"
)
BY_USER = "users get their passwords from the running broker: `pykbroker user add NAME`"


@script(
    "pykbroker kafka-storage random-uuid",
    "pykbroker kafka-storage format --cluster-id MkU3OEVBNTcwNTJENDM2Qg --config server.properties",
    "pykbroker kafka-storage info --config server.properties",
)
@unused(
    "--release-version -r",
    "--feature -f",
    flags=["--standalone -s", "--no-initial-controllers -N"],
)
def kafka_storage(
    action: str = argument(among=["random-uuid", "format", "info", *REFUSED]),
    config: str | None = option(
        "--config -c FILE", "The server.properties with which the broker is started.", only_for="format info"
    ),
    cluster_id: str | None = option("--cluster-id -t ID", "What random-uuid has printed.", only_for="format"),
    ignore_formatted: bool = flag(
        "Leave directories alone that have an id.", "--ignore-formatted -g", only_for="format"
    ),
    initial_controllers: str | None = option(
        "--initial-controllers -I ID@HOST:PORT,...",
        "The voters of the metadata quorum, unless controller.quorum.voters is set.",
        only_for="format",
    ),
    logins: tuple[str, ...] = option("--add-scram -S MECHANISM=[...]", hidden=True, only_for="format"),
) -> int:
    """Generate a cluster ID, format log directories with it, or describe them."""
    refuse_action(action, REFUSED)
    if action == "random-uuid":
        from pykbroker.machine.clock import SystemClock, random_uuid
        from pykbroker.uuids import format_uuid

        say_lines(format_uuid(random_uuid(SystemClock())))
        return 0
    if config is None:
        raise Failed(f"{action} needs --config FILE")
    from pykbroker.config.loading import load

    wanted = [] if cluster_id is None else [f"pykbroker.cluster.id={cluster_id}"]  # which checks it
    log_dirs = load(config, os.environ, wanted).paths.log_dirs
    if action == "info":
        return tell_log_dirs(log_dirs)
    if cluster_id is None:
        raise Failed("format needs --cluster-id ID; `pykbroker kafka-storage random-uuid` draws one")
    if logins:
        raise Failed(f"--add-scram: {BY_USER}")
    if initial_controllers is not None:
        from pykbroker.config.kraft_quorum import parse_voters

        parse_voters("--initial-controllers", initial_controllers)
    give_id(log_dirs, cluster_id, ignore_formatted, initial_controllers)
    return 0


def give_id(log_dirs: Sequence[str], cluster_id: str, ignore_formatted: bool, voters: str | None) -> None:
    from pykbroker.config.kraft_quorum import INITIAL_CONTROLLERS_FILE
    from pykbroker.log.log_dir_owner import format_log_dir, read_meta_properties, start_errors
    from pykbroker.machine.world import machine

    files = machine().files
    new = [path for path in log_dirs if read_meta_properties(files, path) is None]
    if len(new) < len(log_dirs) and not ignore_formatted:
        path = next(path for path in log_dirs if path not in new)
        raise Failed(
            f"Log directory {path} is already formatted. Use --ignore-formatted to leave it as it is."
        )
    if not new:
        say_lines("All of the log directories are already formatted.")
    for path in new:
        if voters is not None:  # This comes first, so that no formatted directory lacks it.
            with start_errors(path):
                files.mkdir(path)
                files.atomic_write(f"{path}/{INITIAL_CONTROLLERS_FILE}", f"{voters}\n".encode())
        format_log_dir(files, path, cluster_id)
        say_lines(f"Formatting {path}.")


def tell_log_dirs(log_dirs: Sequence[str]) -> int:
    from pykbroker.log.log_dir_owner import read_meta_properties
    from pykbroker.machine.world import machine

    files = machine().files
    there = [path for path in sorted(log_dirs) if files.exists(path)]
    problems = [f"{path} does not exist" for path in sorted(log_dirs) if path not in there]
    found = {path: read_meta_properties(files, path) for path in there}
    if there:
        say_lines("\n  ".join([f"Found log director{'y' if len(there) == 1 else 'ies'}:", *there]) + "\n")
    signed = [properties for properties in found.values() if properties is not None]
    problems += [f"{path} is not formatted." for path, properties in found.items() if properties is None]
    if signed:
        facts = ", ".join(f"{name}={value}" for name, value in sorted(signed[0].items()))
        say_lines(f"Found metadata: {{{facts}}}\n")
    if len({properties.get("cluster.id") for properties in signed}) > 1:
        problems.append("Mismatched cluster IDs between storage directories.")
    if problems:
        say_lines("\n  ".join([f"Found problem{'s' if len(problems) > 1 else ''}:", *problems]) + "\n")
    return int(bool(problems))
