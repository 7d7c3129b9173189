"""The stand-in for kafka-storage.sh.

A broker creates its log directories itself, so formatting is optional. `format` only records the cluster ID and the
initial controllers for the first startup.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

from pykbroker.base.machine.clock import SystemClock, random_uuid
from pykbroker.base.machine.world import real_world
from pykbroker.base.uuids import format_uuid
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import ignored_options, reject_unsupported, script
from pykbroker.config.kraft_quorum import INITIAL_CONTROLLERS_FILE, parse_voters
from pykbroker.config.loading import load
from pykbroker.log.directories.log_dir import format_log_dir, read_meta_properties, start_errors
from pykbroker.tools.client.errors import CommandError

UNSUPPORTED = dict.fromkeys(
    ["version-mapping", "feature-dependencies"],
    "this describes Apache Kafka's releases; use Kafka's own script",
)
NO_ADD_SCRAM = "not supported; start the broker, then create the credentials with `pykbroker user add NAME`"


@script(
    "pykbroker kafka-storage random-uuid",
    "pykbroker kafka-storage format --cluster-id MkU3OEVBNTcwNTJENDM2Qg --config server.properties",
    "pykbroker kafka-storage info --config server.properties",
)
@ignored_options(
    "--release-version -r",
    "--feature -f",
    flags=["--standalone -s", "--no-initial-controllers -N"],
)
def kafka_storage(
    action: str = argument(choices=["random-uuid", "format", "info", *UNSUPPORTED]),
    config: str | None = option(
        "--config -c FILE", "The broker's server.properties.", only_for="format info"
    ),
    cluster_id: str | None = option(
        "--cluster-id -t ID", "The cluster ID, as random-uuid prints it.", only_for="format"
    ),
    ignore_formatted: bool = flag(
        "Skip directories that are already formatted.", "--ignore-formatted -g", only_for="format"
    ),
    initial_controllers: str | None = option(
        "--initial-controllers -I ID@HOST:PORT,...",
        "The voters of the metadata quorum, unless controller.quorum.voters is set.",
        only_for="format",
    ),
    scram_credentials: tuple[str, ...] = option(
        "--add-scram -S MECHANISM=[...]", hidden=True, only_for="format"
    ),
) -> int:
    """Generate a cluster ID, or format log directories.

    `info` shows the cluster ID in the log directories.
    """
    reject_unsupported(action, UNSUPPORTED)
    if action == "random-uuid":
        print_lines(format_uuid(random_uuid(SystemClock())))
        return 0
    if config is None:
        raise CommandError(f"{action} needs --config FILE")
    # `load` validates the ID.
    overrides = [] if cluster_id is None else [f"pykbroker.cluster.id={cluster_id}"]
    log_dirs = load(config, os.environ, overrides).paths.log_dirs
    if action == "info":
        return print_info(log_dirs)
    if cluster_id is None:
        raise CommandError(
            "format needs --cluster-id ID; `pykbroker kafka-storage random-uuid` generates one"
        )
    if scram_credentials:
        raise CommandError(f"--add-scram: {NO_ADD_SCRAM}")
    if initial_controllers is not None:
        parse_voters("--initial-controllers", initial_controllers)
    format_log_dirs(log_dirs, cluster_id, ignore_formatted, initial_controllers)
    return 0


def format_log_dirs(
    log_dirs: Sequence[str], cluster_id: str, ignore_formatted: bool, voters: str | None
) -> None:
    files = real_world().files
    new = [path for path in log_dirs if read_meta_properties(files, path) is None]
    if len(new) < len(log_dirs) and not ignore_formatted:
        path = next(path for path in log_dirs if path not in new)
        raise CommandError(
            f"Log directory {path} is already formatted. Use --ignore-formatted to leave it as it is."
        )
    if not new:
        print_lines("All of the log directories are already formatted.")
    for path in new:
        if voters is not None:  # This comes first, so that no formatted directory lacks it.
            with start_errors(path):
                files.mkdir(path)
                files.atomic_write(f"{path}/{INITIAL_CONTROLLERS_FILE}", f"{voters}\n".encode())
        format_log_dir(files, path, cluster_id)
        print_lines(f"Formatting {path}.")


def print_info(log_dirs: Sequence[str]) -> int:
    files = real_world().files
    existing = [path for path in sorted(log_dirs) if files.exists(path)]
    problems = [f"{path} does not exist" for path in sorted(log_dirs) if path not in existing]
    by_path = {path: read_meta_properties(files, path) for path in existing}
    if existing:
        print_lines(
            "\n  ".join([f"Found log director{'y' if len(existing) == 1 else 'ies'}:", *existing]) + "\n"
        )
    formatted = [properties for properties in by_path.values() if properties is not None]
    problems += [f"{path} is not formatted." for path, properties in by_path.items() if properties is None]
    if formatted:
        fields = ", ".join(f"{name}={value}" for name, value in sorted(formatted[0].items()))
        print_lines(f"Found metadata: {{{fields}}}\n")
    if len({properties.get("cluster.id") for properties in formatted}) > 1:
        problems.append("Mismatched cluster IDs between storage directories.")
    if problems:
        print_lines("\n  ".join([f"Found problem{'s' if len(problems) > 1 else ''}:", *problems]) + "\n")
    return int(bool(problems))
