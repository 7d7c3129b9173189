"""The layout of the data directories.

With `--data-dir D`, the logs are in D/log and the metadata store is in D/zk. With only log.dirs, the store is next to
the first log directory, in `<dir>.zk`. It is never inside one, because a log directory must hold only what Kafka
accepts there.
"""

from __future__ import annotations

import os
from typing import NamedTuple

from pykbroker.errors import ConfigError
from pykbroker.text.paths import is_within, parse_path


class DataPaths(NamedTuple):
    """The absolute paths of the log directories (at least one) and of the metadata store."""

    log_dirs: tuple[str, ...]
    store_dir: str


def from_data_dir(data_dir: str) -> DataPaths:
    """Return the layout for --data-dir, or raise ConfigError."""
    try:
        root = os.path.abspath(parse_path(data_dir))
    except ValueError as error:
        raise ConfigError("--data-dir", data_dir, str(error)) from None
    return DataPaths((os.path.join(root, "log"),), os.path.join(root, "zk"))


def from_log_dirs(setting: str, log_dirs: list[str]) -> DataPaths:
    """Return the layout for log.dirs or log.dir, or raise ConfigError."""
    text = ",".join(log_dirs)
    if not log_dirs or not all(log_dirs):
        raise ConfigError(setting, text, "no directory; give one or more paths separated by commas")
    absolute = tuple(os.path.abspath(path) for path in log_dirs)
    if len(set(map(os.path.normcase, absolute))) != len(absolute):
        raise ConfigError(setting, text, "a directory is listed twice; give each once")
    if not os.path.basename(absolute[0]):
        raise ConfigError(setting, text, "the root directory cannot be used; give a dedicated directory")
    store = absolute[0] + ".zk"
    for path in absolute:
        if is_within(store, path):
            fix = f"the metadata store {store} would be inside a log directory; give --data-dir or other directories"
            raise ConfigError(setting, text, fix)
    return DataPaths(absolute, store)
