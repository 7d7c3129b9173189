"""Generated scripts make the same calls in the interpreter as in a real shell.

These tests are the only place where a script is executed. `SHELL_SCRIPTS=2000` tries more of them.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from pykbroker.testing.docker.containers.shell.translation import CLASSES
from tests.programs.fuzzing.bash_grammar import compare, generate
from tests.support.run.stub_system import STUB, STUB_NAMES, Result, interpreted
from tests.support.seeds import derived_seed, seeded_random

SCRIPTS = int(os.environ.get("SHELL_SCRIPTS", 120))
VALUES = ("x", "a b", " a  b ", "", "k=v", "a:b::c", "a,b", "--flag", "a.b.c", "1")


class Generator:
    """Writes scripts in the documented subset. has_extensions: also use those of bash."""

    def __init__(self, seed: int, has_extensions: bool) -> None:
        self._random = seeded_random(seed)
        self._has_extensions = has_extensions
        self._vocabulary: list[list[str]] = []  # by depth of nesting
        for depth in 0, 1:
            self._vocabulary.append([self._new_word(depth) for _ in range(15)])

    def _pick(self, *choices: str) -> str:
        return self._random.choice(choices)

    def _expansion(self, depth: int) -> str:
        name = self._pick(*"ABC")
        choices = [
            f"${{{name}}}",
            f"${{{name}}}",
            "$1",
            "$2",
            "$#",
            f"${{#{name}}}",
            "$((N * 2 + 7 % 4))",
        ]
        choices += [
            f"${{{name}{self._pick('#', '##', '%', '%%')}{self._pick('*.', '.*', 'a?', '[a-k]*', '*:')}}}"
        ]
        if depth:
            operand = self._pick("d", "d e", "", self._expansion(0), f'"{self._expansion(0)}"')
            choices += [f"${{{name}{self._pick(':-', '-', ':+', '+')}{operand}}}"] * 2
            choices += [f'$(printf "%s\\n\\n" {self.word(0)})', "`echo q  r`"]
        return self._pick(*choices)

    def word(self, depth: int = 1) -> str:
        return self._pick(*self._vocabulary[depth])

    def _new_word(self, depth: int) -> str:
        def part() -> str:
            return self._pick(
                self._pick("w", "/p/q", "k=v", "\\ ", "\\$A", '\\"', "a#b", "\\\n-"),
                f"'{self._pick(*VALUES, '$A', ';', chr(34))}'",
                f'"{self._pick(*VALUES, "&&", chr(39))}{self._pick("", self._expansion(depth))}"',
                self._expansion(depth),
            )

        return "".join(part() for _ in range(self._random.randint(1, 2)))

    def _words(self) -> str:
        lists = ['"$@"', "$@", '"$*"', 'x"$@"y']
        if self._has_extensions:
            lists += ['"${L[@]}"', "${L[@]}", '"${L[1]}"', "${#L[@]}", "{1..3}"]
        count = self._random.randint(0, 3)
        return " ".join(self._pick(self.word(), self.word(), self._pick(*lists)) for _ in range(count))

    def _assignment(self) -> str:
        return f"{self._pick(*'ABC')}={self._pick(self.word(0), repr(self._pick(*VALUES)))}"

    def _call(self) -> str:
        prefix = self._pick("", "", f"{self._assignment()} ")
        return f"{prefix}{self._pick('pass', 'pass', 'fail')} {self._words()}"

    def _condition(self) -> str:
        choices = [
            self._call(),
            f"! {self._call()}",
            f'[ -n "${self._pick(*"ABC")}" ]',
            '[ "$A" = "$B" ]',
            "[ $N -lt 2 ]",
        ]
        choices += ["echo \"$A\" | grep -q 'a.b\\|x'"]
        if self._has_extensions:
            choices += ['[[ $A == a* || -z $B && ! $C != "x" ]]']
        return self._pick(*choices)

    def _simple(self) -> str:
        name = self._pick(*"ABC")
        choices = [
            *[self._call()] * 6,
            *[self._assignment()] * 3,
            f"export {name}",
            f"export {name}={self._pick(*map(repr, VALUES))}",
            f"unset {name}",
            f'cd "$ROOT"{self._pick("", "/sub", "/sub/..")}',
            f"set -- {self._words()} z",
            "N=$((N + 1))",
            "pass $?",  # after a substitution in the same command, sh and bash disagree about its value
            f"printf '%s|' {self._words()}",
            f'echo text "{self._expansion(1)}" {self._pick(">", ">>")} "$ROOT/file"',
            'sink < "$ROOT/file"',
            f"printf '%s\\n' {self._words()} | sink",
            f"{{ sink <<{self._pick('EOF', '-EOF', repr('EOF'))}\n\t$A \\$B \"${{C}}\" '$1' \\x\nEOF\n}}",
            f"env {name}={self._pick(*VALUES)!r} pass",
            f"sh -c 'pass \"$A\" $1; C=inner' sh {self.word()}",
            f"helper {self._words()}",
            'printf \'%s\\n\' "$A" "$B" | while IFS=\': \' read -r P Q; do pass "$P" "$Q"; done',
            self._pick("set -e", "set +e", "set +e", "exit 3", "true", "true"),
        ]
        if self._has_extensions:
            choices += [f"L=({self._words()})", f"L+=({self.word()})", f'sink <<< "{self._expansion(0)}"']
        return self._pick(*choices)

    def _command(self, depth: int) -> str:
        if depth == 0 or self._random.random() < 0.6:
            return self._simple()
        body, other = self._block(depth - 1), self._block(depth - 1)
        counter = f"I{depth}"
        # A body can double the arguments that decide the length of the next loop, until bash exhausts the memory.
        limited_body = f"{counter}=$(({counter} + 1)); if [ ${counter} -le 3 ]; then {body}; fi"
        return self._pick(
            f"if {self._condition()}; then {body}; else {other}; fi",
            f"if {self._condition()}\nthen {body}\nelif {self._condition()}; then {other}; fi",
            f"{counter}=0; for {self._pick(*'AC')} in {self._words()}; do {limited_body}; done",
            f"for B in 1 2; do {self._condition()} && {self._pick('break', 'continue')}; {body}; done",
            f"{counter}=0; until [ ${counter} -ge 2 ]; do {counter}=$(({counter} + 1)); {body}; done",
            f"{self._condition()} {self._pick('&&', '||')} {self._call()} {self._pick('&&', '||')}\n{self._call()}",
            f"( {body} )",
            f"{{ {body}; }} > /dev/null",
            f"{{ {self._call()} & wait; }}",
            f'case {self.word(0)} in a*|"") {body};; *[0-9]) {other};; esac',
        )

    def _block(self, depth: int, length: int = 2) -> str:
        separator = self._pick("; ", "\n", " # comment\n")
        return separator.join(self._command(depth) for _ in range(self._random.randint(1, length)))

    def script(self) -> str:
        start = (
            'mkdir -p sub; : > "$ROOT/file"; N=0; helper() { local C; C=local; pass "$@" "$C"; return $#; }\n'
        )
        return start + self._block(2, length=8)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_generated_scripts_make_the_same_calls(shell: str, tmp_path: Path) -> None:
    if os.name == "nt" or shutil.which(shell) is None:
        pytest.skip(f"there is no POSIX {shell}")
    root, calls = tmp_path.resolve(), tmp_path / "calls"
    (root / "sub").mkdir()
    for name in STUB_NAMES:
        (root / name).write_text(STUB)
        (root / name).chmod(0o755)
    environment = {"PATH": f"{root}:{os.defpath}", "ROOT": str(root), "CALLS": str(calls), "LC_ALL": "C"}
    for seed in range(SCRIPTS):
        script = Generator(seed, has_extensions=shell == "bash").script()
        calls.write_text("")
        real = subprocess.run(
            [shutil.which(shell) or shell, "-c", script, "name", "one", "two words"],
            cwd=root,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
        expected = Result(real.returncode, real.stdout, calls.read_text())
        assert interpreted(script, str(root), shell) == expected, f"seed {seed}:\n{script}\n{real.stderr}"


@pytest.mark.slower
@pytest.mark.skipif(sys.platform != "linux", reason="the images have GNU's utilities and a current bash")
def test_scripts_from_bashs_grammar_agree_or_are_refused() -> None:
    results = Counter(compare(generate(derived_seed(seed))) for seed in range(5 * SCRIPTS))
    assert results.keys() == {"same", "refused"}
    assert results["same"] > results.total() / 3


SAMPLE = r"printf 'Orders.V1, a-z_[x]\t\\ 09:é\r\nlast' | "


@pytest.mark.skipif(sys.platform != "linux", reason="the images have GNU's utilities and a current bash")
@pytest.mark.parametrize(
    "script",
    [
        "set -e; A=$(< missing); echo a",
        "cat <<-END\n\trequired\\\n\tuser;\n\tEND",
        "cat <<-END\n\t\\\n\ta\\\\\n\tb\\\\\\\n\tc\n\tEND",
        "cat <<-'END'\n\ta\\\n\tb\\\n\tEND",
        "cat <<END\na\\\nEND\nEND",
        "cat <<-END\n\ta\n\tEN\\\nD\necho after",
        "cat <<END\n$(echo 'a\\\nb') $\\\nA\nEND",
        *(
            f"{command} <<< '{line}'; echo $? ${{#L[@]}}"
            for command in ("read -a L", "IFS=, read -ra L", "IFS=', ' read -r -a L", "IFS= read -raL")
            for line in ("", " a  b ", "a,,b,", ",a , b,, ", ",")
        ),
        "read -a A < f; read -a L < /dev/null",
        "set -a; read -a U <<< 'a b'; bash -c 'echo $U'",
        'gn() { local L; read -ra L <<< "p\\q r"; echo "${L[1]}" "$L"; }; gn',
        *(f"{SAMPLE} tr -d '[:{name}:]'" for name in CLASSES),
        *(
            f"{SAMPLE} tr {sets}"
            for sets in (
                "a-z A-Z",
                "'[A-Z]' '[a-z]'",
                "'[:upper:]' '[:lower:]'",
                "'.[:lower:][:upper:]' '_[:upper:][:lower:]'",
                "'[:space:][:punct:]' _",
                "a-f0-9 x-z",
                "aa-c 1-9",
                "'._-' '/'",
                "'a\\-z' 123",
                "'[]' '()'",
                "'\\t-\\r\\\\' '\\101\\n'",
                "é e",
                "-d '\\000-\\037a-'",
                "-d '[[:digit:]]'",
            )
        ),
        "((echo a && echo b) && (echo c))",
        "((echo a) ) && ( (echo b))",
        "(((echo a); echo b) | cat)",
        "((true && true)&) && echo a",
        '"L[1]=a" < missing || echo b',
        "L\\[1\\]=a < missing || echo b",
        "C='L[1]=a'; $C < missing || echo b",
    ],
)
def test_script_has_the_output_of_bash(script: str) -> None:
    assert compare(script) == "same"


@pytest.mark.parametrize(
    "script",
    [
        *(
            f"echo a | tr {sets}"
            for sets in (
                "z-a b",
                "'[:word:]' b",
                "'[=a=]' b",
                "a-c '[x*]'",
                "a-z '[:upper:]'",
                "'[:lower:]0' '[:upper:]'",
                "0-9 '[:digit:]'",
                "-s a",
                "a -d",
            )
        ),
        *(f"read {arguments} < f" for arguments in ("-a", "-a L A", "-a 1", "-d , -a L")),
        "read -a L <<< 'a\\ b'",
        "cat <<END\na\\\nEND",
        "L[1]=a < missing",
        "L[$N]+=a > missing/file",
        "A=b L[1]=a < missing",
        "L[$N + 1]=a < missing",
        'L["1"]=a < missing',
        "((true))",
        "((A = (1 + 2) * 3))",
        "(((true)) && echo a)",
        "(((true) && true))",
    ],
)
def test_other_forms_are_refused(script: str) -> None:
    assert compare(script) == "refused"
