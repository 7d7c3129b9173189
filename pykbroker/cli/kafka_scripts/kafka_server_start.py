"""The stand-in for kafka-server-start.sh, which runs `pykbroker serve`."""

from __future__ import annotations

import os
import subprocess

from pykbroker.base.processes.interpreter import python_command
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.cli.common.server_options import ServeOptions
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.cli.servers.serve import run_serve
from pykbroker.tools.client.errors import CommandError

OUTPUT = "kafkaServer.out"


@script("pykbroker kafka-server-start server.properties --override broker.id=1")
def kafka_server_start(
    file: str = argument("FILE"),
    overrides: tuple[str, ...] = option("--override NAME=VALUE", "Override a setting of the file."),
    daemon: bool = flag(f"Run in the background, and log to {OUTPUT} in $LOG_DIR or the current directory."),
) -> int:
    """Run a broker from a server.properties file."""
    if not daemon:
        return run_serve(ServeOptions(config=file, set=overrides))
    arguments = ["serve", "--config", file, *(word for each in overrides for word in ("--set", each))]
    path = os.path.join(os.environ.get("LOG_DIR", ""), OUTPUT)
    command = python_command("pykbroker", *arguments)
    try:
        with open(path, "ab") as output:
            broker = subprocess.Popen(
                command.arguments,
                env=command.environ,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
    except OSError as error:
        raise CommandError(f"{path}: {error.strerror}") from None
    print_lines(
        f"The broker starts as process {broker.pid}; `kill {broker.pid}` stops it, and {path} has what it says."
    )
    return 0
