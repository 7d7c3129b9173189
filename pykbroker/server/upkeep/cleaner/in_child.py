"""Runs a compaction pass in a child process, so that it shares no GIL with the clients. child.py has the protocol."""

from __future__ import annotations

import subprocess
from contextlib import suppress

import trio

from pykbroker.base.machine.cpus import usable_cpus
from pykbroker.base.machine.memory import usable_memory_bytes
from pykbroker.base.machine.threads import Threads
from pykbroker.base.processes.interpreter import python_command
from pykbroker.base.processes.programs import NEW_PROCESS_GROUP
from pykbroker.log.compaction.compaction_pass import PassInput, PassSummary
from pykbroker.log.segments.segment_swap import CleanedSegment
from pykbroker.server.upkeep.cleaner import child, messages
from pykbroker.server.upkeep.cleaner.running_pass import RunningPass

# A pass of either size takes about as long as the start of an interpreter.
LARGE_PASS_RECORDS = 100_000
LARGE_PASS_BYTES = 64 * 1024 * 1024

# With less, the child would take its CPU time from the clients, or its interpreter could exhaust the memory.
MIN_CPUS = 2
MIN_MEMORY_BYTES = 400 * 1024 * 1024

MAX_SILENCE_S = 30
SILENCE_CHECKS = 30  # in that time. A pause of the broker itself counts as only one.


class ChildFailed(Exception):
    """The child could not run the pass. This says nothing about the log."""


def is_worth_a_child(task: PassInput) -> bool:
    dirty_offsets = max((source.next_base - task.first_dirty for source in task.sources), default=0)
    size = sum(source.size for source in task.sources)
    is_large = dirty_offsets >= LARGE_PASS_RECORDS or size >= LARGE_PASS_BYTES
    return is_large and has_resources_for_child()


def has_resources_for_child() -> bool:
    memory_bytes = usable_memory_bytes()
    has_memory = memory_bytes is None or memory_bytes >= MIN_MEMORY_BYTES
    return has_memory and usable_cpus() >= MIN_CPUS


async def run_in_child(running: RunningPass, package_stamp: str, threads: Threads) -> PassSummary:
    """Run the pass, and raise its errors or ChildFailed. In every case, the child has exited afterwards."""
    process = await _start_child()
    assert process.stdio is not None
    try:
        pipes = ChildPipes(process.stdio, running)
        if await pipes.receive_line() != package_stamp.encode():
            raise ChildFailed("the installed package has changed since this broker started")
        await pipes.send(await threads.run(messages.encode_task, running.task, running.bytes_per_second))
        while isinstance(message := await pipes.receive_message(), CleanedSegment):
            running.swap_in(message)
            await pipes.send(child.CONTINUE)
        if isinstance(message, Exception):
            raise message
        return message
    finally:
        process.kill()
        with trio.CancelScope(shield=True):
            await process.stdio.aclose()
            with suppress(RuntimeError):  # On some systems the wait needs a thread, and none can start.
                await process.wait()


async def _start_child() -> trio.Process:
    """Start a new interpreter, which inherits no port and no lock."""
    command = python_command(child.__name__)
    try:
        return await trio.lowlevel.open_process(
            command.arguments,
            env=command.environ,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            **NEW_PROCESS_GROUP,  # Ctrl-C then reaches only the broker.
        )
    except (OSError, RuntimeError) as error:
        raise ChildFailed(f"no child process can start ({error})") from error


class ChildPipes:
    """The broker's ends of the pipes. Each method raises ChildFailed if the child has exited or stays silent."""

    def __init__(self, stream: trio.abc.Stream, running: RunningPass) -> None:
        self._stream = stream
        self._check_aborted = running.check_aborted
        self._received = b""

    async def send(self, data: bytes) -> None:
        try:
            with trio.fail_after(MAX_SILENCE_S):
                await self._stream.send_all(data)
        except (trio.BrokenResourceError, trio.TooSlowError) as error:
            raise ChildFailed("the child process has stopped reading its input") from error

    async def receive_message(self) -> messages.Result:
        while not (line := await self.receive_line()):
            pass  # a heartbeat
        try:
            return messages.decode_result(line)
        except ValueError as error:
            raise ChildFailed(f"the child process has printed {line[:100]!r}") from error

    async def receive_line(self) -> bytes:
        while b"\n" not in self._received:
            self._received += await self._receive_some()
        line, _, self._received = self._received.partition(b"\n")
        return line

    async def _receive_some(self) -> bytes:
        for _ in range(SILENCE_CHECKS):
            self._check_aborted()
            with trio.move_on_after(MAX_SILENCE_S / SILENCE_CHECKS):
                with suppress(trio.BrokenResourceError):
                    if data := await self._stream.receive_some():
                        return bytes(data)
                raise ChildFailed("the child process has exited or was killed")
        raise ChildFailed(f"the child process has not responded for {MAX_SILENCE_S} s")
