"""The stand-in for kafka-server-stop.sh, which only explains how to stop a broker."""

from __future__ import annotations

import click

from pykbroker.cli.kafka_scripts.script import Script, ignored_options
from pykbroker.tools.client.errors import CommandError


@click.command(cls=Script, examples=["pykbroker kafka-server-stop"])
@ignored_options("--process-role", "--node-id")
def kafka_server_stop() -> None:
    """Explain how to stop a broker.

    Kafka's script signals every broker process on the machine. This command stops none, because it cannot know which
    one you mean.
    """
    raise CommandError(
        "stop the broker's process with `kill PID`, `docker stop NAME` or Ctrl-C; it shuts down cleanly on SIGTERM"
    )
