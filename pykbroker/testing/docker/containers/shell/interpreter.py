"""Interpret the commands of a script.

Commands run one at a time. Each stage of a pipeline runs to its end before the next one starts, and a background job runs
until it ends or blocks before the script continues.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from io import StringIO

from pykbroker.testing.docker.containers.shell.builtins import BUILTINS, SPECIAL_BUILTINS, Jump, Return
from pykbroker.testing.docker.containers.shell.conditions import evaluate_conditional
from pykbroker.testing.docker.containers.shell.expansion import Expander
from pykbroker.testing.docker.containers.shell.parser import NAME, parse
from pykbroker.testing.docker.containers.shell.processes import PROGRAMS, run_script_file
from pykbroker.testing.docker.containers.shell.redirection import redirected
from pykbroker.testing.docker.containers.shell.syntax import (
    AndOr,
    Assignment,
    Background,
    Block,
    Case,
    Command,
    Conditional,
    For,
    Function,
    If,
    Not,
    Pipeline,
    Redirect,
    Redirected,
    Simple,
    Subshell,
    Test,
    Text,
    While,
    Word,
    command_lines,
    command_names,
    first_words,
    literal,
)
from pykbroker.testing.docker.containers.shell.system import (
    UNKNOWN,
    Abort,
    Blocks,
    Buffer,
    Call,
    Exit,
    Leave,
    Streams,
    System,
    UnknownProgram,
    Unsupported,
    absolute_path,
    quoted,
    require_known,
)
from pykbroker.testing.docker.containers.shell.variables import Variable, Variables

MAX_STEPS = 50_000
MAX_DEPTH = 100
TOO_DEEP = "its scripts or functions call each other too deeply"
DECLARATIONS = ("export", "local", "readonly")
ELEMENT_ASSIGNMENT = re.compile(rf"{NAME}\[.*\]\+?=")
ONLY_WAITS = {":", "=", "[", "break", "continue", "date", "echo", "exit", "printf", "sleep", "test", "true"}
"""The commands that the body of a loop may have if the loop is to be skipped."""
LEAVES_LOOP = {"break", "exec", "exit", "return", None}


class Shell:
    """The state of one shell process.

    Attributes:
        arguments: `$0` and the positional parameters.
        options: The letters that `set` has enabled, and "pipefail".
        status: `$?`.
        is_status_assumed: Whether that is the status of a skipped command.
        is_bash: False for `sh`, which follows POSIX where bash does not.
        jobs: The exit status of each background job by its process ID; None if it has blocked.
        last_job: `$!`.
        traps: The commands for "EXIT" and "ERR".
        loop_depth, can_return: Where `break` and `return` are valid.
        lines_read: Counts the lines that `read` has consumed. A loop that reads makes progress.
        shadowed: For each active function call, the values that its `local` variables hide.
    """

    def __init__(self, system: System, environment: Mapping[str, str], directory: str) -> None:
        self.system = system
        self.directory = directory
        self.variables = Variables.of_process(environment, directory)
        self.functions: dict[str, Command] = {}
        self.arguments = ["sh"]
        self.options: set[str] = set()
        self.status = 0
        self.is_status_assumed = False
        self.is_bash = True
        self.jobs: dict[str, int | None] = {}
        self.last_job: str | None = None
        self.traps: dict[str, str] = {}
        self.loop_depth = 0
        self.can_return = False
        self.expansion_error_status = 1
        self._outermost: Command | None = None
        self.lines_read = 0
        self.shadowed: list[dict[str, Variable]] = []
        self._depth = 0
        self._is_tested = False  # `set -e` does not apply
        self._defers_errors = False  # an enclosing loop or substitution handles Unsupported
        self._substitution_status = 0

    @property
    def environment(self) -> dict[str, str]:
        return self.variables.environment

    def assign(self, name: str, value: str) -> None:
        self.variables.assign(name, [value], exports="a" in self.options)

    def child(self, environment: Mapping[str, str]) -> Shell:
        """Return a new shell process that this one starts."""
        child = Shell(self.system, environment, self.directory)
        child._depth, child._defers_errors = self._depth + 2, self._defers_errors
        return child

    def start(self, argv: Sequence[str], streams: Streams) -> int:
        """Run a container's command, and return its exit status.

        Raises:
            Blocks: The command never ends.
            Abort: It exceeded a limit, or the container has stopped.
        """
        words: list[Word] = [(Text(each, is_quoted=True),) for each in argv]
        try:
            return self._in_subshell(Simple([], words, []), streams)
        except RecursionError:
            raise Abort(TOO_DEEP) from None

    def run_text(self, script: str, streams: Streams, allows_unknown: bool = False) -> int:
        """Run a script in this shell.

        Args:
            allows_unknown: Whether UNKNOWN may be a part of its words.
        """
        require_known("sh", [] if allows_unknown else [script])
        if script not in self.system.sources:
            self.system.sources.append(script)
        self.system.steps += len(script) // 100
        command = parse(script)
        self._outermost = self._outermost or command
        return self.run(command, streams)

    def run_to_exit(self, body: Callable[[], int], streams: Streams) -> int:
        """Run everything that this process does, including its EXIT trap, and return its exit status."""
        try:
            status = body()
        except (Exit, Return) as end:
            status = end.status
        if (trap := self.traps.pop("EXIT", None)) is not None:
            self.status, self.can_return, self.loop_depth = status, False, 0
            try:
                self.run_text(trap, streams)
            except Exit as end:
                return end.status if end.is_given else status
        return status

    def run(self, command: Command, streams: Streams) -> int:
        self.system.steps += 1
        if self.system.steps > MAX_STEPS:
            raise Abort(f"the script runs more than {MAX_STEPS} commands")
        if self._depth > MAX_DEPTH:
            raise Abort(TOO_DEEP)
        self._depth += 1
        assumed_count = self.system.assumed_count
        try:
            self.status = self._dispatch(command, streams)
        except Unsupported as error:
            if error.script is None:
                error.script = self.find_script(self.arguments[0])
            if self._defers_errors:
                raise
            error.skipped = [*error.skipped, *self._lines_of(command)]
            self.status = self.system.on_unsupported(error, streams)
        except Abort as error:
            is_innermost = not error.skipped
            if is_innermost or isinstance(command, For | While | Pipeline):
                error.skipped = [*error.skipped, *self._lines_of(command)]
            raise
        finally:
            self._depth -= 1
        if isinstance(command, Simple | Pipeline | Subshell | Test):
            self.is_status_assumed = self.system.assumed_count > assumed_count
            self._check_status(self.status, streams)
        return self.status

    def _lines_of(self, node: object) -> list[str]:
        """Return the simple commands in a syntax tree, and in the functions that it calls."""
        called = [body for name, body in self.functions.items() if name in command_names(node)]
        return [*command_lines([node, *called], lambda name: " ".join(self.variables[name].values))]

    @contextmanager
    def _followed_by(self, rest: object) -> Iterator[None]:
        """Record that an `Abort` or a `Leave` in this block skips the commands in the syntax tree `rest`."""
        try:
            yield
        except Abort as error:
            error.skipped = [*error.skipped, *self._lines_of(rest)]
            raise
        except Leave as leave:
            if leave.is_assumed and (skipped := self._lines_of(rest)):
                self.system.on_assumed_branch("the commands after that branch were not run", skipped)
            raise

    @contextmanager
    def _in_branch(self) -> Iterator[None]:
        """Record whether a skipped command has selected the branch that this block runs, in case the branch leaves."""
        is_assumed = self.is_status_assumed
        try:
            yield
        except Leave as leave:
            leave.is_assumed |= is_assumed
            raise

    def _check_status(self, status: int, streams: Streams) -> None:
        if status and not self._is_tested:
            if "ERR" in self.traps:
                self.system.on_unsupported(
                    Unsupported("a command failed, and the trap for ERR is not supported"), streams
                )
            if "e" in self.options:
                raise Exit(status)

    def _dispatch(self, command: Command, streams: Streams) -> int:
        match command:
            case Simple():
                return self._simple(command, streams)
            case Block(commands):
                return self._block(commands, streams, command is self._outermost)
            case Redirected(body, redirects):
                status = redirected(self, redirects, streams, lambda streams: self.run(body, streams))
                if status is None:
                    self._check_status(1, streams)
                return 1 if status is None else status
            case Pipeline(commands):
                return self._pipeline(commands, streams)
            case Not(body):
                return int(not self._test(body, streams))
            case AndOr():
                return self._and_or(command, streams)
            case Subshell(body):
                return self._in_subshell(body, streams)
            case Background(body):
                self._background(body, streams)
            case If():
                return self._if(command, streams)
            case While():
                return self._while(command, streams)
            case For():
                return self._for(command, streams)
            case Case():
                return self._case(command, streams)
            case Function(name, body):
                self.functions[name] = body
            case Conditional(words):
                return evaluate_conditional(words, Expander(self, streams), self.call(["[["], streams))
            case Test(body):
                return self._test(body, streams)
        return 0

    def _block(self, commands: Sequence[Command], streams: Streams, is_outermost: bool) -> int:
        status = 0
        for number, each in enumerate(commands, 1):
            if (
                is_outermost
                and isinstance(each, Simple)
                and [*map(literal, each.words)] == ["exec"]
                and not each.assignments
            ):
                return self._redirect_rest(each.redirects, commands[number:], streams)
            with self._followed_by(commands[number:]):
                status = self.run(each, streams)
        return status

    def _redirect_rest(self, redirects: Sequence[Redirect], rest: Sequence[Command], streams: Streams) -> int:
        """Handle `exec` without a command, whose redirections last until the process ends."""

        def run(streams: Streams) -> int:
            self.status = 0
            return self.run_to_exit(lambda: self._block(rest, streams, is_outermost=True), streams)

        if (status := redirected(self, redirects, streams, run)) is None:
            raise Unsupported("a redirection of `exec` has failed")
        return status

    def _background(self, body: Command, streams: Streams) -> None:
        if isinstance(body, AndOr) and "trap" in command_names(body):
            raise Unsupported("`trap` is not supported in a background job with `&&` or `||`")
        status = None
        with suppress(Blocks):
            status = self._in_subshell(body, streams._replace(stdin=StringIO()))
        self.last_job = str(int(self.last_job or 1) + 1)
        self.jobs[self.last_job] = status

    def _test(self, command: Command, streams: Streams) -> int:
        """Run a command whose failure does not end the script under `set -e`."""
        was_tested, self._is_tested = self._is_tested, True
        try:
            return self.run(command, streams)
        finally:
            self._is_tested = was_tested

    def _report_assumed_branch(self, branch: Command, is_run: bool, otherwise: Command | None = None) -> None:
        """Report that a skipped command has decided whether a branch runs, if it has just been the condition."""
        if self.is_status_assumed:
            words = first_words(branch)
            name = f"the branch with {quoted(words)}" if words else "the next branch"
            skipped = self._lines_of(otherwise if is_run else branch)
            self.system.on_assumed_branch(f"{name} {'was' if is_run else 'was not'} run", skipped)

    def _if(self, command: If, streams: Streams) -> int:
        with self._followed_by([command.then, command.otherwise]):
            is_true = not self._test(command.condition, streams)
        self._report_assumed_branch(command.then, is_true, command.otherwise)
        with self._in_branch():
            return self.run(command.then if is_true else command.otherwise, streams)

    def _and_or(self, command: AndOr, streams: Streams) -> int:
        with self._followed_by(command.rest):
            status = self._test(command.first, streams)
        for number, (operator, each) in enumerate(command.rest, 1):
            is_run = (status == 0) == (operator == "&&")
            self._report_assumed_branch(each, is_run)
            if is_run:
                with self._followed_by(command.rest[number:]), self._in_branch():
                    status = (self.run if number == len(command.rest) else self._test)(each, streams)
        return status

    def _in_subshell(self, command: Command, streams: Streams) -> int:
        subshell = copy.copy(self)
        subshell.variables, subshell.functions = Variables(self.variables), {**self.functions}
        subshell.arguments, subshell.options = [*self.arguments], {*self.options}
        subshell.shadowed = [{**each} for each in self.shadowed]
        subshell.traps = {name: text for name, text in self.traps.items() if name != "EXIT"}
        subshell.jobs, subshell.loop_depth, subshell._outermost = {}, 0, command
        subshell.expansion_error_status = 1 if self.is_bash else 2
        try:
            return subshell.run_to_exit(lambda: subshell.run(command, streams), streams)
        finally:
            self.lines_read = subshell.lines_read

    def _pipeline(self, commands: Sequence[Command], streams: Streams) -> int:
        failure = 0
        for command in commands[:-1]:
            pipe = Buffer()
            failure = self._in_subshell(command, streams._replace(stdout=pipe.write)) or failure
            streams = streams._replace(stdin=StringIO(pipe.text()))
        return self._in_subshell(commands[-1], streams) or (failure if "pipefail" in self.options else 0)

    def substitute(self, command: Command, streams: Streams) -> str:
        """Return the value of `$(command)`. Unless the script is live, it is UNKNOWN if the command is unsupported."""
        output, options, is_checked = Buffer(), self.options, False
        self.options = options - {"e"} if self.is_bash else options
        match command:
            case Block([Simple([], [], [Redirect(0, "<")] as redirects)]):
                command = Simple([], [(Text("cat"),)], redirects)
                # bash 5.2 exits even in a condition, but scripts for images with an older bash rely on a fallback there.
                is_checked = "e" in options and not self._is_tested
        try:
            with self._deferring_errors():
                self._substitution_status = self._in_subshell(command, streams._replace(stdout=output.write))
        except Unsupported as error:
            if self.system.is_live:
                raise
            self.system.on_unknown_output(error)
            return UNKNOWN
        finally:
            self.options = options
        if is_checked and self._substitution_status:
            raise Exit(1)
        if self.is_bash:
            self.status = self._substitution_status
        return output.text().replace("\0", "").rstrip("\n")

    @contextmanager
    def _deferring_errors(self) -> Iterator[None]:
        deferred, self._defers_errors = self._defers_errors, True
        try:
            yield
        finally:
            self._defers_errors = deferred

    @contextmanager
    def scope(self, loop_depth: int, can_return: bool) -> Iterator[None]:
        outer = self.loop_depth, self.can_return
        self.loop_depth, self.can_return = loop_depth, can_return
        try:
            yield
        finally:
            self.loop_depth, self.can_return = outer

    def _while(self, loop: While, streams: Streams) -> int:
        names = set(command_names(loop.body))
        is_endless = isinstance(loop.condition, Block) and [*command_names(loop.condition)] in (
            ["true"],
            [":"],
        )
        if is_endless and not self.system.is_live and not names & {*LEAVES_LOOP, *self.functions}:
            if not names <= ONLY_WAITS:
                self.system.on_unsupported(Unsupported(f"the loop {quoted(loop.source)} never ends"), streams)
            raise Blocks
        status = 0
        while True:
            before = self._progress()
            try:
                with self._deferring_errors(), self.system.polling(), self.scope(0, self.can_return):
                    has_ended = self._test(loop.condition, streams)
                self._report_assumed_branch(loop.body, is_run=not has_ended)
                if has_ended:
                    return status
            except Unsupported as error:
                if self.system.is_live or not names <= ONLY_WAITS:
                    raise
                self.system.on_endless_wait(loop.source, error)
                return 0
            if not self._iterate(loop.body, streams):
                return 0
            status = self.status
            if not self.system.is_live and before == self._progress():
                self.system.on_endless_wait(loop.source, None)
                return 0

    def _progress(self) -> object:
        """Return what an iteration of a loop must change for the next one to differ from it."""
        return (
            dict(self.variables),
            [*self.arguments],
            self.lines_read,
            self.system.files.version,
        )

    def _for(self, loop: For, streams: Streams) -> int:
        values, status = Expander(self, streams).fields(loop.words), 0
        require_known(f"for {loop.name}", values)
        for value in values:
            self.assign(loop.name, value)
            if not self._iterate(loop.body, streams):
                return 0
            status = self.status
        return status

    def _iterate(self, body: Command, streams: Streams) -> bool:
        """Run the body of a loop once, and return whether the loop continues."""
        try:
            with self.scope(self.loop_depth + 1, self.can_return):
                self.run(body, streams)
        except Jump as jump:
            self.status = 0
            if jump.levels > 1:
                raise Jump(jump.continues, jump.levels - 1) from None
            return jump.continues
        return True

    def _case(self, case: Case, streams: Streams) -> int:
        expander = Expander(self, streams)
        require_known("case", [subject := expander.text(case.word)])
        for patterns, body in case.branches:
            if any(expander.pattern(each).fullmatch(subject) for each in patterns):
                return self.run(body, streams)
        return 0

    def _simple(self, command: Simple, streams: Streams) -> int:
        expander, self._substitution_status = Expander(self, streams), 0
        is_declaration = bool(command.words) and literal(command.words[0]) in DECLARATIONS
        argv: list[str] = []
        for word in command.words:
            is_assignment = (
                is_declaration and isinstance(word[0], Text) and re.match(f"{NAME}=", word[0].text)
            )
            argv += [expander.text(word)] if is_assignment else expander.fields([word])

        if not argv or (argv[0] in SPECIAL_BUILTINS and not self.is_bash):
            for assignment in command.assignments:
                self._assign(assignment, expander)
            command = command._replace(assignments=[])
        if argv == ["exec"] and command.redirects:
            raise Unsupported("`exec` with only redirections is not supported inside another command")
        if command.assignments and argv[0] in (*DECLARATIONS, "unset"):
            raise Unsupported(f"an assignment before `{argv[0]}` is not supported")

        def run(streams: Streams) -> int:
            with self._temporarily(command.assignments, expander):
                return self.run_command(argv, streams) if argv else self._substitution_status

        status = redirected(self, command.redirects, streams, run)
        if status is None and self.is_bash and _is_element_assignment(command):
            # bash assigns the element although the redirection has failed.
            raise UnknownProgram(argv[0])
        return 1 if status is None else status

    def _assign(self, assignment: Assignment, expander: Expander) -> None:
        name, word, appends, items = assignment
        if items is None:
            text = expander.text(word)
            self.assign(name, (self.variables.text(name) if appends else "") + text)
        else:
            values = expander.fields(items)
            self.variables.assign(
                name, [*(self.variables[name].values if appends else ()), *values], is_array=True
            )

    @contextmanager
    def _temporarily(self, assignments: Sequence[Assignment], expander: Expander) -> Iterator[None]:
        """Export variables for one command."""
        previous = {each.name: self.variables[each.name] for each in assignments}
        try:
            for each in assignments:
                if each.items is not None or previous[each.name].is_array:
                    raise Unsupported("an assignment to an array before a command is not supported")
                self._assign(each, expander)
                self.variables[each.name] = self.variables[each.name]._replace(
                    is_exported=True, is_temporary=True
                )
            yield
        finally:
            self.variables.update(previous)

    def call(self, argv: Sequence[str], streams: Streams) -> Call:
        return Call(argv[0], [*argv[1:]], self.environment, self.directory, streams, self.system)

    def run_command(self, argv: Sequence[str], streams: Streams, skips_functions: bool = False) -> int:
        """Run a function, a builtin or a program."""
        call = self.call(argv, streams)
        if call.command in self.functions and not skips_functions:
            return self._call_function(call)
        if call.command in BUILTINS:
            return BUILTINS[call.command](self, call)
        return self.run_program(argv, streams)

    def run_program(self, argv: Sequence[str], streams: Streams) -> int:
        """Run a script file, or a program of the system."""
        call = self.call(argv, streams)
        require_known(call.command, [call.command])
        if (path := self.find_script(call.command)) is not None:
            return run_script_file(self, path, call)
        if call.name in PROGRAMS and re.fullmatch(r"((/usr)?(/local)?/s?bin/)?[^/]+(?<!\.sh)", call.command):
            return PROGRAMS[call.name](self, call)
        program = self.system.find_program(call.path(call.command) if "/" in call.command else call.command)
        if program is None:
            raise UnknownProgram(call.command, call.arguments)
        return program(call)

    def find_script(self, command: str) -> str | None:
        """Return the path of the script file that a command names, if the system has its text."""
        folders = [""] if "/" in command else self.variables.text("PATH").split(":")
        paths = (
            absolute_path(self.directory, f"{folder}/{command}" if folder else command) for folder in folders
        )
        return next(filter(self.system.files.has_text, paths), None)

    def _call_function(self, call: Call) -> int:
        arguments, self.arguments = self.arguments, [self.arguments[0], *call.arguments]
        self.shadowed.append({})
        try:
            with self.scope(0, can_return=True):
                return self.run(self.functions[call.command], call.streams)
        except Return as end:
            return end.status
        finally:
            self.arguments = arguments
            self.variables.update(self.shadowed.pop())


def _is_element_assignment(command: Simple) -> bool:
    """Return whether a command starts with `NAME[subscript]=`, which the parser reads as ordinary words."""
    unquoted = ""
    # A subscript with spaces spans several words.
    for word in command.words:
        for part in word:
            if isinstance(part, Text) and not part.is_quoted:
                unquoted += part.text
            else:
                # Quoted or expanded text cannot supply the name, the brackets or the equals sign.
                unquoted += "?"
        unquoted += " "
    return ELEMENT_ASSIGNMENT.match(unquoted) is not None
