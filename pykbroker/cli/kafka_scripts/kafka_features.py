from __future__ import annotations

from importlib import metadata

from pykbroker.cli.common.client_options import CLUSTER, Cluster, parse_pairs
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import reject_unsupported, script
from pykbroker.tools.client.errors import CommandError, error_of
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest

CHANGES = ("upgrade", "downgrade", "disable")
UNSUPPORTED = dict.fromkeys(
    ["version-mapping", "feature-dependencies"],
    "this describes Apache Kafka's releases; use Kafka's own script",
)
UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE = 1, 2, 3
TIMEOUT_MS = 20_000  # This is shorter than the client's request timeout.


@script(
    "pykbroker kafka-features describe",
    "pykbroker kafka-features upgrade --feature transaction.version=2",
)
def kafka_features(
    action: str = argument(choices=["describe", *CHANGES, *UNSUPPORTED]),
    features: tuple[str, ...] = option(
        "--feature NAME=LEVEL",
        "The feature and its new level. For disable, only NAME.",
        only_for="upgrade downgrade disable",
    ),
    unsafe: bool = flag("Allow a downgrade that can lose metadata.", only_for="downgrade disable"),
    dry_run: bool = flag("Only validate the change.", only_for="upgrade downgrade disable"),
    node_id: int | None = option("N", "The broker to query. [any]", only_for="describe"),
    cluster: Cluster = CLUSTER,
) -> None:
    """Show and change the cluster's feature levels."""
    reject_unsupported(action, UNSUPPORTED)
    if action == "describe":
        describe_features(cluster, node_id)
        return
    levels = dict.fromkeys(features, "0") if action == "disable" else dict(parse_pairs("--feature", features))
    if not levels or not all(level.isascii() and level.isdigit() for level in levels.values()):
        raise CommandError(f"{action} needs --feature {'NAME' if action == 'disable' else 'NAME=LEVEL'}")
    upgrade_type = UPGRADE if action == "upgrade" else UNSAFE_DOWNGRADE if unsafe else SAFE_DOWNGRADE
    change_levels(
        cluster, action, {name: int(level) for name, level in levels.items()}, upgrade_type, dry_run
    )


def describe_features(cluster: Cluster, node: int | None) -> None:

    request = ApiVersionsRequest(
        client_software_name="pykbroker", client_software_version=metadata.version("pykbroker")
    )
    response = cluster.send(request, node, versions=(3, 4))
    levels = {each.name: each.max_version_level for each in response.finalized_features}
    epoch = response.finalized_features_epoch if response.finalized_features_epoch >= 0 else "-"
    for each in sorted(response.supported_features, key=lambda each: each.name):
        line = f"Feature: {each.name:<42}SupportedMinVersion: {each.min_version:<17}"
        line += f"SupportedMaxVersion: {each.max_version:<17}"
        print_lines(f"{line}FinalizedVersionLevel: {levels.get(each.name, 0):<17}Epoch: {epoch}")


def change_levels(
    cluster: Cluster, action: str, levels: dict[str, int], upgrade_type: int, dry_run: bool
) -> None:
    rows = [
        FeatureUpdateKey(
            feature=name,
            max_version_level=level,
            allow_downgrade=upgrade_type != UPGRADE,
            upgrade_type=upgrade_type,
        )
        for name, level in levels.items()
    ]
    request = UpdateFeaturesRequest(feature_updates=rows, validate_only=dry_run, timeout_ms=TIMEOUT_MS)
    response = cluster.send_to_controller(request, versions=(int(dry_run), 2))
    errors = {each.feature: each for each in response.results if each.error_code}
    failures = 0
    for name, level in sorted(levels.items()):
        result = errors.get(name, response)
        if result.error_code:
            failures += 1
            what = f"disable {name}" if action == "disable" else f"{action} {name} to {level}"
            cause = result.error_message or error_of(result.error_code).meaning
            print_lines(f"{'Can' if dry_run else 'Could'} not {what}. {cause}")
        else:
            done = "disabled" if action == "disable" else f"{action}d to {level}"
            print_lines(f"{name} {'can be' if dry_run else 'was'} {done}.")
    if failures:
        raise CommandError(f"{failures} out of {len(levels)} operation(s) failed.")
