"""Load each log's partition.metadata into the page cache, before a broker joins its cluster.

A cluster's broker opens its logs one by one after it has registered, and responds to clients only afterwards. Other brokers
already list it meanwhile, so a client that sends it a request stalls. That time should be short.

Opening a log reads partition.metadata, which nothing has used since the previous start. So the kernel has usually evicted
it, and 500 logs on a hard disk take 500 reads of 8 ms or more, one after the other. Here the disk gets those reads all at
once, while no client knows the broker yet.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress

from pykbroker.base.machine import page_cache
from pykbroker.base.machine.files import Files
from pykbroker.log.checkpoints import PARTITION_METADATA
from pykbroker.log.directories.log_names import parse_log_name


def prefetch_partition_metadata(
    files: Files, log_dirs: Iterable[str], on_progress: Callable[[], None]
) -> None:
    """Have the kernel start to read the files. Errors are ignored, because opening the log reports them."""
    for log_dir in log_dirs:
        with suppress(OSError):
            for name, is_directory in files.listdir(log_dir):
                on_progress()
                if is_directory and parse_log_name(name) is not None:
                    with suppress(OSError):
                        page_cache.prefetch(files, f"{log_dir}/{name}/{PARTITION_METADATA}")
