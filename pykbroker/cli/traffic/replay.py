"""`pykbroker replay`: send a recording to a broker, and report the responses that differ."""

from __future__ import annotations

from pykbroker.cli.common.client_options import CLUSTER, OUTPUT, YES, Cluster, confirm
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument, option
from pykbroker.cli.common.progress import Progress
from pykbroker.cli.common.tables import print_rows
from pykbroker.errors import ExitCode
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.traffic.recording import InvalidRecordingError, read_events
from pykbroker.tools.traffic.replay_outcome import ReplayOutcome
from pykbroker.tools.traffic.replayer import Replayer
from pykbroker.tools.traffic.required_topics import create_missing_topics, existing_topics, scan_topic_usage
from pykbroker.tools.traffic.viewer import print_notice
from wire.errors import WireError


@command(
    "pykbroker replay shop.recording",
    "pykbroker replay shop.recording --speed 2x",
    "pykbroker replay shop.recording --speed max --bootstrap-server kafka:9092",
)
def replay(
    file: str = argument(),
    speed: str = option(
        "Nx|max",
        "2x is twice as fast. max sends each request as soon as the responses that preceded it have arrived.",
        shown_default="1x",
    ),
    yes: bool = YES,
    output: str = OUTPUT,
    cluster: Cluster = CLUSTER,
) -> int:
    """Replay captured requests; to resend records, use `copy`.

    It reproduces the connections in a file from `pykbroker record`, with the order and the timing of their requests, and
    writes to the broker what the recorded clients wrote. The exit code is 1 if any response has other error codes than
    the recorded one, or if the recording lacks a request.
    """
    outcome, factor = ReplayOutcome(), parse_speed(speed)
    try:
        with open(file, "rb") as source, Progress() as progress:
            uses = scan_topic_usage(read_events(source))
            if lost := existing_topics(cluster, uses.deleted):
                warning = f"The recorded clients deleted topics or records, so the replay will too: {', '.join(lost)}."
                confirm(f"{warning} Continue?", yes)
            for line in create_missing_topics(cluster, uses.required):
                print_notice(line)
            source.seek(0)
            replayer = Replayer(cluster, factor, outcome, progress.update)
            replayer.run(read_events(source))
    except (InvalidRecordingError, WireError) as error:
        raise CommandError(f"{file}: {error}", ExitCode.DATAERR) from None
    except OSError as error:
        if error.filename != file:
            raise
        raise CommandError(f"{file}: {error.strerror}", ExitCode.NOINPUT) from None
    print_rows(outcome.rows(), output)
    print_notice(outcome.summary())
    return int(outcome.different > 0 or outcome.skipped > 0)


def parse_speed(text: str) -> float | None:
    """Parse --speed. None means as fast as possible."""
    if text == "max":
        return None
    try:
        factor = float(text.removesuffix("x"))
    except ValueError:
        factor = 0
    if not 0 < factor < float("inf"):
        raise CommandError(f"--speed {text}: give for example 1x, 0.5x, 10x or max", exit_code=2)
    return factor
