"""Translate environment variables into the server.properties that the start script of a Kafka image would write.

| image | recognized by | further variables are read in |
|---|---|---|
| apache/kafka, Confluent | (the default) | image_variables.py, key_store_variables.py |
| Bitnami | KAFKA_CFG_..., KAFKA_TLS_..., KAFKA_CLIENT_USERS | the same, and sasl_variables.py |
| wurstmeister | KAFKA_ADVERTISED_HOST_NAME, KAFKA_CREATE_TOPICS ... | image_variables.py |

`KAFKA_NUM_PARTITIONS=3` sets num.partitions=3: the prefix is removed, the name is converted to lower case, `_` becomes
`.`, `__` becomes `_` and `___` becomes `-`. Bitnami's prefix is `KAFKA_CFG_`. Compose files often mix the variables of
two images, so the variables of all images are always read.

Some KAFKA_* variables are not settings. They configure the JVM, the start scripts or other programs, or Kubernetes
injects them for a service named "kafka". These are skipped.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.config import image_variables, key_store_variables, sasl_variables
from pykbroker.config.broker import base_setting
from pykbroker.config.file_view import HOST_FILES, FileView
from pykbroker.config.property_lines import PropertyLine, verbatim_line
from pykbroker.config.tables import BROKER

SKIPPED = {
    # The JVM and Kafka's start scripts
    "KAFKA_HEAP_OPTS",
    "KAFKA_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_DEBUG",
    "KAFKA_VERSION",
    "KAFKA_HOME",
    "KAFKA_URL",
    "KAFKA_CLASSPATH",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    # The images' own scripts
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_SKIP_KRAFT_STORAGE_INIT",
    "KAFKA_BASE_DIR",
    "KAFKA_CONF_DIR",
    "KAFKA_CONF_FILE",
    "KAFKA_VOLUME_DIR",
    "KAFKA_DATA_DIR",
    "KAFKA_MOUNTED_CONF_DIR",
    "KAFKA_CERTS_DIR",
    "KAFKA_INITSCRIPTS_DIR",
    "KAFKA_DAEMON_USER",
    "KAFKA_DAEMON_GROUP",
    "KAFKA_CLIENT_LISTENER_NAME",
}
"""KAFKA_* variables that are not settings."""

SKIPPED_PREFIXES = (
    "KAFKA_LOG4J",
    "KAFKA_JMX_",
    "KAFKA_SERVICE_",
    "KAFKA_PORT",
    "KAFKA_REST_",
    "KAFKA_CONNECT_",
    "KAFKA_UI_",
)
"""Prefixes of further variables that are not settings."""

_PREFIXES = ("KAFKA_CFG_", "KAFKA_")


def server_properties(
    environ: Mapping[str, str],
    files: FileView = HOST_FILES,
    from_file: Mapping[str, str] = {},
    from_sets: Mapping[str, str] = {},
) -> tuple[list[PropertyLine], list[str]]:
    """Return the lines of the server.properties and the names of the skipped variables, or raise StartError.

    `from_file` and `from_sets` are the settings of --config and --set, on which the meaning of some variables depends.
    """
    variables, sources = _read_file_variables(environ, files)
    image_variables.reject_commands(variables)
    direct, skipped = _direct_settings(variables)
    configured = {**from_file, **{line.name: line.text for line in direct}, **from_sets}
    secrets = key_store_variables.secrets_settings(variables, files)
    lines = [
        *image_variables.derived_settings(variables),
        *key_store_variables.bitnami_settings(variables, files),
        *sasl_variables.sasl_settings(variables, configured, files),
        *(direct + secrets if key_store_variables.secrets_take_precedence(variables) else secrets + direct),
    ]
    return [line._replace(variable=sources.get(line.variable, line.variable)) for line in lines], skipped


def _read_file_variables(
    environ: Mapping[str, str], files: FileView
) -> tuple[dict[str, str], dict[str, str]]:
    """Replace each KAFKA_X_FILE by KAFKA_X with the file's content. Also return a map from each such KAFKA_X to its source.

    Only variables that the broker reads are replaced: KAFKA_SSL_CA_FILE may belong to another program.
    """
    variables, sources = dict(environ), {}
    for variable, path in environ.items():
        name = variable.removesuffix("_FILE")
        if name == variable or not variable.startswith("KAFKA_") or _has_own_reader(variable):
            continue
        setting = setting_name(name)
        if base_setting(setting_name(variable) or "") is not None:  # The setting's own name ends in ".file".
            continue
        if name == "KAFKA_OPTS" or _has_own_reader(name) or (setting and base_setting(setting) is not None):
            del variables[variable]
            variables[name], sources[name] = files.read_text(path, variable).strip(), variable
    return variables, sources


def _direct_settings(variables: Mapping[str, str]) -> tuple[list[PropertyLine], list[str]]:
    """Return the settings that variables name directly, and the names of the skipped variables."""
    mixed_case = {name.lower(): name for name in BROKER if not name.islower()}
    lines, skipped = [], []
    for variable in sorted(variables):
        if variable.startswith("KAFKA_") and not _has_own_reader(variable):
            name = setting_name(variable)
            if name is None:
                skipped.append(variable)
            else:
                lines.append(verbatim_line(mixed_case.get(name, name), variables[variable], variable))
    return lines, skipped


def _has_own_reader(variable: str) -> bool:
    """Return whether another module translates this variable, so that its name is not a setting's name."""
    return (
        variable in image_variables.VARIABLES
        or variable in sasl_variables.VARIABLES
        or key_store_variables.is_tls_variable(variable)
    )


def setting_name(variable: str) -> str | None:
    """Return the name of the setting that an environment variable sets, or None if it is not a setting."""
    if variable in image_variables.BITNAMI_ALIASES:
        return image_variables.BITNAMI_ALIASES[variable]
    if variable in SKIPPED or variable.startswith(SKIPPED_PREFIXES):
        return None
    for prefix in _PREFIXES:
        if variable.startswith(prefix):
            return _dotted(variable[len(prefix) :].lower()) or None
    return None


def _dotted(name: str) -> str:
    """Replace runs of underscores, the longest first, as the images' scripts do."""
    return name.replace("___", "-").replace("__", "\0").replace("_", ".").replace("\0", "_")
