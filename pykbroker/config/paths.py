"""The layout of the data directories.

With `--data-dir D`, the logs are in D/log and the metadata store is in D/zk. Otherwise the store is where Kafka keeps its
metadata log: in `__cluster_metadata-0` within metadata.log.dir, or else within the first log directory. Kafka skips that
name when it loads logs, so it can still open the directory.

A node never starts with an empty store if it has one elsewhere. `choose_store` also searches the other log directories,
and the locations that earlier commits used: `<log directory>.zk` and ./pykbroker-data/zk.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from typing import NamedTuple

from pykbroker.base.text.paths import is_within, parse_path
from pykbroker.errors import ConfigError, ExitCode, StartError

METADATA_LOG_DIR = "metadata.log.dir"
DEFAULT_DATA_DIR = "pykbroker-data"
METADATA_NAME = "__cluster_metadata-0"
STORE_DATA_NAME = "version-2"  # zk.storage.DATA_NAME, whose module is too slow to import for the settings

Exists = Callable[[str], bool]


class DataPaths(NamedTuple):
    """The absolute paths of the log directories (at least one) and of the metadata store."""

    log_dirs: tuple[str, ...]
    store_dir: str

    @property
    def parents(self) -> tuple[str, ...]:
        """The --data-dir or `__cluster_metadata-0` that contains the store and its session file, if the layout has one."""
        parent, name = os.path.split(self.store_dir)
        return (parent,) if name == "zk" else ()


def from_data_dir(data_dir: str) -> DataPaths:
    """Return the layout for --data-dir, or raise ConfigError."""
    try:
        root = os.path.abspath(parse_path(data_dir))
    except ValueError as error:
        raise ConfigError("--data-dir", data_dir, str(error)) from None
    return DataPaths((os.path.join(root, "log"),), os.path.join(root, "zk"))


def layout_of(data_dir: str) -> DataPaths | None:
    """Like `from_data_dir`, but return None for a relative path if the working directory has been deleted."""
    try:
        return from_data_dir(data_dir)
    except OSError:
        return None


def store_within(directory: str) -> str:
    """Return the path of the metadata store in metadata.log.dir or in a log directory."""
    return os.path.join(os.path.abspath(directory), METADATA_NAME, "zk")


def from_log_dirs(setting: str, log_dirs: list[str], metadata_dir: str | None, exists: Exists) -> DataPaths:
    """Return the layout for log.dirs or log.dir, or raise StartError."""
    text = ",".join(log_dirs)
    if not log_dirs or not all(log_dirs):
        raise ConfigError(setting, text, "no directory; give one or more paths separated by commas")
    absolute = tuple(os.path.abspath(path) for path in log_dirs)
    if len(set(map(os.path.normcase, absolute))) != len(absolute):
        raise ConfigError(setting, text, "a directory is listed twice; give each once")
    if not os.path.basename(absolute[0]):
        raise ConfigError(setting, text, "the root directory cannot be used; give a dedicated directory")
    # Earlier commits used only the sibling of the first log directory, so a second sibling is a leftover.
    siblings = [f"{path}.zk" for path in absolute if exists(f"{path}.zk")][:1]
    stores = [*map(store_within, absolute), *siblings]
    store = choose_store(store_within(metadata_dir or absolute[0]), stores, exists)
    for path in absolute:
        if is_within(store, path) and store != store_within(path):
            fix = (
                f"the metadata store {store} would be in a subdirectory of the log directory {path}; give directories"
                f" in {setting} and {METADATA_LOG_DIR} that do not contain each other"
            )
            raise ConfigError(setting, text, fix)
    return DataPaths(absolute, store)


def without_log_dirs(metadata_dir: str | None, is_broker: bool, exists: Exists) -> DataPaths:
    """Return the layout if neither --data-dir nor log.dirs is given, or raise StartError."""
    default = from_data_dir(DEFAULT_DATA_DIR)
    if not metadata_dir:
        return default
    store = choose_store(store_within(metadata_dir), [default.store_dir], exists)
    if is_broker or store == default.store_dir:
        return default._replace(store_dir=store)
    # A controller has no logs, but `kafka-storage format` writes its files to the log directories.
    return DataPaths((os.path.abspath(metadata_dir),), store)


def choose_store(preferred: str, others: Sequence[str], exists: Exists) -> str:
    """Return the store that has data, or else one whose directory exists, or else `preferred`.

    A directory that seems empty may be unreadable, and opening it then reports the error.

    Raises:
        StartError: Several stores have data.
    """
    present = [path for path in dict.fromkeys([preferred, *others]) if exists(path)]
    with_data = [path for path in present if exists(os.path.join(path, STORE_DATA_NAME))]
    if len({*map(os.path.realpath, with_data)}) > 1:  # One location may be a link to another.
        raise StartError(
            f"{' and '.join(with_data)} each contain cluster metadata, and this node cannot tell which is"
            " current; move the outdated one away",
            ExitCode.CONFIG,
        )
    return (with_data or present or [preferred])[0]
