"""`pykbroker replay`: send a recording to a broker, and report the responses that differ."""

from __future__ import annotations

from pykbroker.cli.asking import CLUSTER, OUTPUT, YES, Cluster, confirm
from pykbroker.cli.command_tree import command
from pykbroker.cli.options import argument, option
from pykbroker.cli.progress import Progress
from pykbroker.cli.tables import show
from pykbroker.client.failure import Failed
from pykbroker.errors import ExitCode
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
        usual="1x",
    ),
    yes: bool = YES,
    output: str = OUTPUT,
    cluster: Cluster = CLUSTER,
) -> int:
    """Replay a file from `pykbroker record`.

    It reproduces the connections, the order of the requests and their timing, and writes to the broker what the
    recorded clients wrote. The exit code is 1 if any response has other error codes than the recorded one.
    """
    from pykbroker.cli.traffic.needed_topics import lost_topics, prepare, uses_of
    from pykbroker.cli.traffic.outcome import ReplayOutcome
    from pykbroker.cli.traffic.recording import NoRecording, events
    from pykbroker.cli.traffic.replaying import Replay
    from pykbroker.cli.traffic.viewer import say_of_tap

    outcome, factor = ReplayOutcome(), speed_of(speed)
    try:
        with open(file, "rb") as source, Progress() as progress:
            uses = uses_of(events(source))
            if lost := lost_topics(cluster, uses.deleted):
                warning = f"The recorded clients deleted topics or records, so the replay will too: {', '.join(lost)}."
                confirm(f"{warning} Continue?", yes)
            for line in prepare(cluster, uses.needed):
                say_of_tap(line)
            source.seek(0)
            replayer = Replay(cluster, factor, outcome, progress.tell)
            replayer.run(events(source))
    except (NoRecording, WireError) as error:
        raise Failed(f"{file}: {error}", ExitCode.DATAERR) from None
    except OSError as error:
        if error.filename != file:
            raise
        raise Failed(f"{file}: {error.strerror}", ExitCode.NOINPUT) from None
    show(outcome.rows(), output)
    say_of_tap(outcome.told())
    return int(outcome.different > 0)


def speed_of(text: str) -> float | None:
    """Parse --speed. None means as fast as possible."""
    if text == "max":
        return None
    try:
        factor = float(text.removesuffix("x"))
    except ValueError:
        factor = 0
    if not 0 < factor < float("inf"):
        raise Failed(f"--speed {text}: give for example 1x, 0.5x, 10x or max", exit_code=2)
    return factor
