"""Loading and validation of a broker's static settings.

Later sources override earlier ones: defaults, server.properties, KAFKA_* environment variables, --set, and named
options. The environment variables are read as the file that Kafka's images would write from them (environ.py). Aliases
(broker.id and node.id, log.dir and log.dirs) are overridden together.

A setting is used, ignored (all of these share one log line), rejected (startup fails) or unknown (a warning suggests
the closest name). Every known setting is validated, even an ignored one. An invalid value stops startup with one line
that gives the setting, the value and the fix.
"""

from __future__ import annotations

import os
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import NamedTuple

from pykbroker.base.text.addresses import split_address
from pykbroker.base.text.words import parse_list
from pykbroker.config import image_variables
from pykbroker.config import paths as data_paths
from pykbroker.config.authorizer import authorizer_settings, missing_authorizer_warnings
from pykbroker.config.broker import LISTENER_PREFIX, BrokerConfig, base_setting
from pykbroker.config.config_entry import ConfigSource
from pykbroker.config.environ import server_properties
from pykbroker.config.file_view import HOST_FILES, FileView
from pykbroker.config.jvm_security import check_jvm_options, kerberos_setting
from pykbroker.config.listener_prefixes import resolve_listener_prefixes
from pykbroker.config.listeners import (
    ListenerAddress,
    advertised_listeners,
    broker_listeners,
    controller_names,
    controller_protocol,
    get_controller_listeners,
    is_controller_only,
    parse_listeners,
)
from pykbroker.config.normalization import has_placeholder, normalize_value, with_canonical_names
from pykbroker.config.paths import DataPaths
from pykbroker.config.properties import parse_properties, parse_properties_file
from pykbroker.config.property_lines import PropertyLine, parse_lines
from pykbroker.config.refused_settings import reject_unsupported, reject_unsupported_security
from pykbroker.config.release_rules import check_static
from pykbroker.config.sasl_variables import JAAS_FILES, krb5_settings
from pykbroker.config.startup_notes import StartupNotes, collect_notes
from pykbroker.config.tables import BROKER
from pykbroker.config.unenforced import unenforced_settings
from pykbroker.errors import ConfigError, ExitCode, StartError

MOUNTED_FILES = "/mnt/shared/config/server.properties", "/bitnami/kafka/config/server.properties"
"""The files that Apache's and Bitnami's images read by default. With Bitnami's, KAFKA_* variables are ignored."""
_JVM_SUFFIXES = ("_OPTS", "_OPTIONS", "EXTRA_ARGS")
_SECURITY_WORDS = ("ssl.", "sasl.", "listener.name", "password.encoder.")
_ALIASES = (("broker.id", "node.id"), ("log.dirs", "log.dir"))


class NamedOptions(NamedTuple):
    """The named options of `pykbroker serve`. An option that was not given is None."""

    listen: str | None = None
    data_dir: str | None = None
    broker_id: str | None = None
    zookeeper: str | None = None
    metrics: str | None = None


class LoadedSettings(NamedTuple):
    """The result of loading. `origins` maps each setting to the file, variable or option that set it."""

    config: BrokerConfig
    paths: DataPaths
    notes: StartupNotes
    origins: Mapping[str, str]


class Layer(NamedTuple):
    """The settings from one source. `origins` maps each to the file, variable or option that set it."""

    values: dict[str, str]
    origins: dict[str, str]


def load(
    file: str | None = None,
    environ: Mapping[str, str] | None = None,
    sets: Sequence[str] = (),
    options: NamedOptions | None = None,
    files: FileView = HOST_FILES,
) -> LoadedSettings:
    """Load and validate the settings, or raise ConfigError or StartError.

    Args:
        file: The path of a server.properties.
        sets: The arguments of --set, each NAME=VALUE.
        files: The file system from which to read `file` and the files that settings name.
    """
    options = options or NamedOptions()
    warnings: list[str] = []
    if file is None and environ is not None:
        file = next(filter(files.is_file, MOUNTED_FILES), None)
        if file == MOUNTED_FILES[-1]:
            kept = {name: value for name, value in environ.items() if name.endswith(_JVM_SUFFIXES)}
            if dropped := sorted(name for name in environ if name.startswith("KAFKA_") and name not in kept):
                warnings.append(f"Ignoring {', '.join(dropped)}, as Bitnami's image does when {file} exists")
            environ = kept
    from_file, from_sets = file_layer(file, files), set_options_layer(sets)
    fallbacks, from_environ, skipped = environ_layers(
        environ or {}, files, from_file.values, from_sets.values
    )
    layers = [fallbacks, from_file, from_environ, from_sets, options_layer(options)]
    merged = merge(layers)
    if image_variables.ENTRY_POINT in (environ or {}) and all(
        name not in BROKER for name in from_environ.values
    ):
        advertise_published_port(merged)
    with report_origin(merged.origins):
        values = merged.values
        if values.get("config.providers"):
            from pykbroker.config.config_providers import resolve_placeholders  # noqa: PLC0415

            values = resolve_placeholders(values, environ or {}, files)
        for name in [name for name, value in merged.values.items() if has_placeholder(value)]:
            origin = merged.origins.get(name, name)
            values[name] = normalize_value(name, values[name], origin, is_resolved=True)
        if any(name.startswith(LISTENER_PREFIX) for name in values):
            values = resolve_listener_prefixes(values, merged.origins)
        config = validate_settings(values, merged.origins)
        controllers = get_controller_listeners(config)
        notes = collect_notes(values, merged.origins, skipped, [each.name for each in controllers])
        warnings += [*notes.warnings, *missing_authorizer_warnings(values)]
        if options.listen is not None:
            warnings += check_replaced_listeners(merge(layers[:-1]), options.listen, config)
        warnings += security_warnings(config, values, merged.origins)
        if environ and has_jvm_properties(environ):
            warnings += check_jvm_options(config, environ, files)
        if files is not HOST_FILES:
            reject_kerberos_in_container(config)
        paths = resolve_data_paths(config, options, files)
        warnings += metadata_dir_warnings(config, options, paths)
        if (stored_id := generated_broker_id(config, paths, files)) is not None:
            config = validate_settings(
                values | {"broker.id": stored_id, "node.id": stored_id}, merged.origins
            )
        notes = notes._replace(lines=(*notes.lines, *overridden_notes(layers)), warnings=tuple(warnings))
        return LoadedSettings(config, paths, notes, merged.origins)


def reject_kerberos_in_container(config: BrokerConfig) -> None:
    """Raise ConfigError for Kerberos, whose library would read this machine's keytab in place of the container's."""
    if (name := kerberos_setting(config)) is not None:
        fix = "Kerberos is not supported in place of a container; use `pykbroker run --kerberos` or `pykbroker serve`"
        raise ConfigError(name, "[hidden]", fix)


# --- layers ------------------------------------------------------------------------------------------------------


def file_layer(path: str | None, files: FileView = HOST_FILES) -> Layer:
    if path is None:
        return Layer({}, {})
    text = files.read_text(path, "--config", errors="surrogateescape")
    try:
        given = with_canonical_names(parse_properties_file(text))
    except ValueError as error:
        raise StartError(f"--config {path}: {error}", ExitCode.CONFIG) from None
    values = {name: normalize_value(name, value, path) for name, value in given.items()}
    return Layer(values, dict.fromkeys(values, path))


def environ_layers(
    environ: Mapping[str, str],
    files: FileView = HOST_FILES,
    from_file: Mapping[str, str] = {},
    from_sets: Mapping[str, str] = {},
) -> tuple[Layer, Layer, list[str]]:
    """Return the fallback settings, the settings that the environment sets, and the skipped KAFKA_* variables."""
    in_image = image_variables.ENTRY_POINT in environ
    if not (in_image or any(name.startswith("KAFKA_") for name in environ) or has_jvm_properties(environ)):
        return Layer({}, {}), Layer({}, {}), []
    lines, skipped = server_properties(environ, files, from_file, from_sets)
    found = lines_layer(lines)
    fallbacks = []
    if in_image or any(name in BROKER for name in found.values):
        fallbacks = image_variables.image_defaults(*found, environ)
    # Kafka uses a JAAS file only for what its settings do not configure.
    in_jaas_file = [
        line for line in lines if line.variable in JAAS_FILES and found.origins[line.name] == line.variable
    ]
    for line in in_jaas_file:
        del found.values[line.name], found.origins[line.name]
    return lines_layer([*fallbacks, *in_jaas_file, *krb5_settings(environ)]), found, skipped


def advertise_published_port(merged: Layer) -> None:
    """Advertise a container's default listener as localhost, as Apache's image does without KAFKA_* variables.

    With Docker Desktop, a client of the published port cannot reach the container's own address.
    """
    default = image_variables.CONTAINER_DEFAULT
    if merged.origins.get("listeners") == default and "advertised.listeners" not in merged.values:
        merged.values["advertised.listeners"] = f"PLAINTEXT://localhost:{image_variables.DEFAULT_PORT}"
        merged.origins["advertised.listeners"] = default


def has_jvm_properties(environ: Mapping[str, str]) -> bool:
    return any(name.endswith(_JVM_SUFFIXES) and "-D" in environ[name] for name in environ)


def lines_layer(lines: Iterable[PropertyLine]) -> Layer:
    values, variables = parse_lines(lines)
    return Layer(
        {name: normalize_value(name, text, variables[name]) for name, text in values.items()}, variables
    )


def set_options_layer(sets: Iterable[str]) -> Layer:
    given: dict[str, str] = {}
    for text in sets:
        name, equals, value = text.partition("=")
        if not equals or not name.strip():
            raise ConfigError("--set", text, "not name=value; give for example --set num.partitions=3")
        given[name.strip()] = value
    values = {
        name: normalize_value(name, value, "--set") for name, value in with_canonical_names(given).items()
    }
    return Layer(values, dict.fromkeys(values, "--set"))


def options_layer(options: NamedOptions) -> Layer:
    """Translate the named options into settings."""
    listen, data_dir = options.listen, options.data_dir
    if data_dir == "":
        raise ConfigError("--data-dir", "", "empty; give a directory")
    given = {
        "listeners": ("--listen", None if listen is None else str(parse_listen_option(listen))),
        "log.dirs": ("--data-dir", data_dir and data_paths.from_data_dir(data_dir).log_dirs[0]),
        "broker.id": ("--broker-id", options.broker_id),
        "zookeeper.connect": ("--zookeeper", options.zookeeper),
        "pykbroker.metrics.listen": ("--metrics", options.metrics),
    }
    values = {name: value for name, (_, value) in given.items() if value is not None}
    return Layer(values, {name: given[name][0] for name in values})


def parse_listen_option(listen: str) -> ListenerAddress:
    """Parse `--listen [NAME://]HOST:PORT`, or raise ConfigError."""
    name, colons, rest = listen.partition("://")
    address = split_address(rest if colons else listen)
    if address is None or (colons and not name):
        fix = "not HOST:PORT; give for example 127.0.0.1:9092, SSL://[::1]:9092, or port 0 to pick a free one"
        raise ConfigError("--listen", listen, fix)
    return ListenerAddress(name.upper() if colons else "PLAINTEXT", *address)


def merge(layers: Iterable[Layer]) -> Layer:
    """Merge layers so that later ones win. Raise ConfigError if a layer contradicts itself."""
    values: dict[str, str] = {}
    origins: dict[str, str] = {}
    for layer in layers:
        for pair in _ALIASES:
            if any(name in layer.values for name in pair):
                for name in pair:
                    values.pop(name, None)
        values.update(layer.values)
        origins.update(layer.origins)
    _unify_broker_id(values)
    return Layer(values, origins)


def overridden_notes(layers: Sequence[Layer]) -> Iterator[str]:
    """Yield a log line for each setting that a named option (the last layer) overrides in a surprising way.

    That is the case if both are on the same command line, or if the logs are not where the settings say.
    """
    *earlier, named = layers
    for name, text in named.values.items():
        spellings = next((pair for pair in _ALIASES if name in pair), (name,))
        found = ((each, layer) for layer in reversed(earlier) for each in spellings if each in layer.values)
        given, layer = next(found, (name, named))
        value, origin = layer.values[given], layer.origins[given]
        is_same = value == text or (name == "log.dirs" and os.path.abspath(value) == text)
        if not is_same and (name == "log.dirs" or origin == "--set"):
            yield f"Ignoring {given}={value} (from {origin}): {named.origins[name]} sets {name}={text}"


def _unify_broker_id(values: dict[str, str]) -> None:
    """Give broker.id and node.id the same value. -1, which asks Kafka to generate an ID, counts as unset."""
    given = {values.pop(name).strip(): name for name in ("broker.id", "node.id") if name in values}
    given.pop("-1", None)
    if len(given) > 1:
        text = ", ".join(f"{name}={value}" for value, name in given.items())
        raise ConfigError(
            "broker.id", next(iter(given)), f"contradicts node.id ({text}); give one of the two"
        )
    for value in given:
        values["broker.id"] = values["node.id"] = value


# --- checks ------------------------------------------------------------------------------------------------------


def validate_settings(values: Mapping[str, str], origins: Mapping[str, str]) -> BrokerConfig:
    """Validate the settings and build the config, or raise ConfigError."""
    reject_unsupported_security(values, origins)
    for name, value in values.items():
        validate_setting(name, value, origins.get(name), values)
    config = BrokerConfig(values)
    if config.release is not None:
        with report_origin(origins):
            check_static(config.release, values)
    validate_config(config)
    return config


def security_warnings(
    config: BrokerConfig, values: Mapping[str, str], origins: Mapping[str, str] | None = None
) -> list[str]:
    """Return a warning for each of `values` that asks for security and has no effect. Raise ConfigError."""
    if not any(word in name for name in values for word in _SECURITY_WORDS):
        return []
    return [each.message((origins or {}).get(each.setting)) for each in unenforced_settings(config, values)]


def check_replaced_listeners(earlier: Layer, listen: str, config: BrokerConfig) -> list[str]:
    """Return a warning if --listen replaces listeners that are secured or that bind the controller to one address.

    Raises:
        ConfigError: All client listeners were secured, and --listen names no protocol, so it would remove their security.
    """
    text, name = earlier.values.get("listeners", ""), parse_listen_option(listen).name
    try:
        replaced = parse_listeners("listeners", text) if text else ()
    except ConfigError:  # It is not used, so it need not be valid.
        return []
    controllers, protocols = (
        controller_names(config),
        {each.name: controller_protocol(config, each.name) for each in replaced},
    )
    clients = [each.name for each in replaced if each.name not in controllers]
    secured = [each for each in clients if protocols[each] != "PLAINTEXT"]
    given = f"listeners={text} (from {earlier.origins.get('listeners')})"
    if (
        secured
        and secured == clients
        and "://" not in listen
        and controller_protocol(config, name) == "PLAINTEXT"
    ):
        fix = f"it would replace {given} with a PLAINTEXT listener; give {secured[0]}://{listen}, or {name}://{listen}"
        raise ConfigError("--listen", listen, f"{fix} to run without security")
    is_bound = any(each.name in controllers and each.host not in ("", "0.0.0.0", "::") for each in replaced)
    return [f"--listen {listen} replaces {given}"] if is_bound or (secured and name not in secured) else []


def validate_setting(name: str, value: str, origin: str | None, given: Container[str] = ()) -> None:
    """Raise ConfigError if a value is invalid or unsupported. `given` holds the names of all given settings."""
    with report_origin({} if origin is None else {name: origin}):
        reject_unsupported(name, value, given)
        setting = base_setting(name)
        if setting is None or (not value.strip() and setting.default in (None, "")):
            return
        try:
            setting.parse(value)
        except ValueError as error:
            raise ConfigError(name, setting.redact(value), str(error)) from None


@contextmanager
def report_origin(origins: Mapping[str, str]) -> Iterator[None]:
    """Add the setting's origin to a ConfigError, unless it is the command line."""
    try:
        yield
    except ConfigError as error:
        origin = origins.get(error.setting)
        if origin is None or origin.startswith("--") or origin in error.fix:
            raise
        raise ConfigError(error.setting, error.value, f"{error.fix} (from {origin})") from None


def validate_config(config: BrokerConfig) -> None:
    """Validate the constraints between settings, or raise ConfigError."""
    listeners = broker_listeners(config)
    advertised = advertised_listeners(config)
    names = {listener.name for listener in listeners}
    for listener in advertised or ():
        if listener.name not in names:
            fix = f"{listener.name} is not among listeners ({', '.join(sorted(names))}); give the same names in both"
            raise ConfigError("advertised.listeners", config.value("advertised.listeners"), fix)
        if listener.host in ("0.0.0.0", "::"):
            fix = "clients cannot connect to a wildcard address; give a host, or none for this machine's name"
            raise ConfigError("advertised.listeners", config.value("advertised.listeners"), fix)
    inter_broker = config.text("inter.broker.listener.name")
    if inter_broker and inter_broker.upper() not in names and not is_controller_only(config):
        fix = f"not among listeners ({', '.join(sorted(names))}); give one of them"
        raise ConfigError("inter.broker.listener.name", inter_broker, fix)
    for name in ("log.retention.ms", "log.retention.minutes", "log.retention.hours"):
        value = config.integer_or_none(name)
        if value is not None and value < 1 and value != -1:
            raise ConfigError(name, value, "too small; give 1 or more, or -1 for no limit")
        # As in Kafka, the settings with coarser units are then overridden, and not checked.
        if value is not None:
            break
    _check_order(config, "group.min.session.timeout.ms", "group.max.session.timeout.ms")
    _check_order(config, "log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms")
    per_thread = config.integer("log.cleaner.dedupe.buffer.size") // max(
        1, config.integer("log.cleaner.threads")
    )
    if per_thread <= 1 << 20:
        fix = "too small; give more than 1 MiB for each of log.cleaner.threads"
        raise ConfigError(
            "log.cleaner.dedupe.buffer.size", config.integer("log.cleaner.dedupe.buffer.size"), fix
        )
    queued = config.integer("queued.max.request.bytes")
    max_request = config.integer("socket.request.max.bytes")
    if 0 < queued < max_request and config.source("queued.max.request.bytes") is not ConfigSource.DEFAULT:
        raise ConfigError(
            "queued.max.request.bytes",
            queued,
            f"less than socket.request.max.bytes; give {max_request} or more",
        )
    check_cluster_id(config)
    check_reachable(config)
    authorizer_settings(config)
    if not config.number("log.cleaner.io.max.bytes.per.second") > 0:
        name = "log.cleaner.io.max.bytes.per.second"
        raise ConfigError(name, config.value(name), "compaction would never end; give more than 0")


def check_cluster_id(config: BrokerConfig) -> None:
    """Reject a cluster ID that cannot be stored as one word in a line-based file."""
    name = "pykbroker.cluster.id"
    given = config.text(name)
    if given and (
        len(given) > 64 or not all(char.isascii() and (char.isalnum() or char in "._=-") for char in given)
    ):
        fix = "give up to 64 letters, digits, dots, dashes and underscores, such as 4L6g3nShT-eMCtK--X86sw"
        raise ConfigError(name, given, fix)


def check_reachable(config: BrokerConfig) -> None:
    """Reject connection limits that would lock out the administrator who could correct them."""
    overrides = connection_overrides(config)
    for name, exceptions in (("max.connections", ()), ("max.connections.per.ip", overrides.values())):
        if config.integer(name) == 0 and not any(exceptions):
            raise ConfigError(name, 0, "no client could connect; give 1 or more")
    if 0 in (overrides.get("127.0.0.1"), overrides.get("::1")):
        name = "max.connections.per.ip.overrides"
        raise ConfigError(
            name, config.text(name), "no local client could connect; give that address 1 or more"
        )


def _check_order(config: BrokerConfig, min_name: str, max_name: str) -> None:
    if config.integer(min_name) > config.integer(max_name):
        raise ConfigError(
            min_name, config.integer(min_name), f"above {max_name} ({config.integer(max_name)}); give less"
        )


# --- derived values


def connection_overrides(config: BrokerConfig) -> dict[str, int]:
    """Parse max.connections.per.ip.overrides into a limit per host, or raise ConfigError."""
    name = "max.connections.per.ip.overrides"
    found: dict[str, int] = {}
    for part in parse_list(config.text(name) or ""):
        host, _, count = part.rpartition(":")
        if not host or not (count.isascii() and count.isdigit()):
            raise ConfigError(
                name, config.text(name), f"{part!r} is not HOST:COUNT; give for example 10.0.0.7:100"
            )
        found[host] = int(count)
    return found


def metadata_log_dir(config: BrokerConfig) -> str | None:
    """Return metadata.log.dir. As in Kafka, it has no effect if the metadata is in ZooKeeper."""
    return None if config.text("zookeeper.connect") else config.text(data_paths.METADATA_LOG_DIR)


def resolve_data_paths(config: BrokerConfig, options: NamedOptions, files: FileView) -> DataPaths:
    if options.data_dir is not None:
        return data_paths.from_data_dir(options.data_dir)
    metadata_dir = metadata_log_dir(config)
    for name in ("log.dirs", "log.dir"):
        if config.is_set(name):
            return data_paths.from_log_dirs(name, config.listing(name), metadata_dir, files.exists)
    return data_paths.without_log_dirs(metadata_dir, not is_controller_only(config), files.exists)


def generated_broker_id(config: BrokerConfig, paths: DataPaths, files: FileView) -> str | None:
    """Return the broker ID that Kafka generated and stored in a log directory, unless the settings give one."""
    if config.is_set("broker.id") or not config.is_set("zookeeper.connect"):
        return None
    for directory in paths.log_dirs:
        with suppress(OSError, ValueError, KeyError):  # The broker reports these when it opens the directory.
            stored = parse_properties(files.read_bytes(f"{directory}/meta.properties").decode())["broker.id"]
            return str(int(stored))
    return None


def metadata_dir_warnings(config: BrokerConfig, options: NamedOptions, paths: DataPaths) -> list[str]:
    """Return a warning if the metadata is not in metadata.log.dir, or is next to a log directory."""
    given = metadata_log_dir(config)
    if not given and (log_dir := paths.store_dir.removesuffix(".zk")) in paths.log_dirs:
        return [
            f"This node keeps its metadata in {paths.store_dir}, so a backup of {log_dir} alone is incomplete. Back up and"
            f" restore both, or stop the node and move that directory to {data_paths.store_within(log_dir)}"
        ]
    if not given or paths.store_dir == (preferred := data_paths.store_within(given)):
        return []
    ignoring = f"Ignoring {data_paths.METADATA_LOG_DIR}={given}"
    if options.data_dir is not None:
        return [f"{ignoring}: --data-dir keeps the metadata in {paths.store_dir}"]
    return [
        f"{ignoring}: this node's metadata is already in {paths.store_dir}. To use the setting, stop the node and move"
        f" that directory to {preferred}"
    ]
