"""The `test` command, which is also spelled `[`, and the tests of `[[ ]]`."""

from __future__ import annotations

import operator
import re
from collections.abc import Sequence

from pykbroker.testing.docker.containers.shell.expansion import Expander
from pykbroker.testing.docker.containers.shell.syntax import Word, literal
from pykbroker.testing.docker.containers.shell.system import Call, System, Unsupported, quoted, require_known

TEXT_COMPARISONS = {"=": operator.eq, "==": operator.eq, "!=": operator.ne}
NUMBER_COMPARISONS = {f"-{name}": getattr(operator, name) for name in ("eq", "ne", "lt", "le", "gt", "ge")}


def evaluate_test(call: Call) -> int:
    words = call.arguments
    require_known(" ".join([call.name, *words]), words)
    if call.name == "[":
        if words[-1:] != ["]"]:
            return call.fail("missing ]", 2)
        words = words[:-1]
    try:
        return int(not _is_true(words, call))
    except ValueError as error:
        return call.fail(str(error), 2)


def evaluate_conditional(words: Sequence[Word], expander: Expander, call: Call) -> int:
    """Evaluate one test of `[[ ]]`, which matches patterns and calculates numbers."""
    comparison = literal(words[1]) if len(words) == 3 else None
    if comparison in TEXT_COMPARISONS:
        require_known("[[", [subject := expander.text(words[0])])
        return int(bool(expander.pattern(words[2]).fullmatch(subject)) == (comparison == "!="))
    texts = [*map(expander.text, words)]
    if comparison in NUMBER_COMPARISONS:
        texts[::2] = [str(expander.calculate(each)) for each in texts[::2]]
    return evaluate_test(call._replace(arguments=texts))


def _is_true(words: Sequence[str], call: Call) -> bool:
    match words:
        case []:
            return False
        case [text] | ["-n", text]:
            return bool(text)
        case [left, comparison, right] if comparison in TEXT_COMPARISONS:
            return bool(TEXT_COMPARISONS[comparison](left, right))
        case [left, comparison, right] if comparison in NUMBER_COMPARISONS:
            return bool(NUMBER_COMPARISONS[comparison](_number(left), _number(right)))
        case ["!", *rest] if len(rest) <= 3 and rest[0] not in ("-a", "-o"):
            return not _is_true(rest, call)
        case ["-z", text]:
            return not text
        case ["-f" | "-d" | "-e" | "-r" | "-x" | "-s" as test, name]:
            return bool(name) and _test_path(test, call.path(name), call.system)
        case [comparison, _] if comparison in TEXT_COMPARISONS or comparison in NUMBER_COMPARISONS:
            raise ValueError(f"{comparison}: unexpected operator")
    raise Unsupported(f"the test {quoted(' '.join(words))} is not supported")


def _test_path(test: str, path: str, system: System) -> bool:
    kind = system.kind(path)
    if kind != "file":
        return kind == "directory" and test != "-f"
    if test == "-s" and system.files.has_text(path):
        return bool(system.files.read(path))
    if test == "-x":
        if (is_executable := system.files.is_executable(path)) is None:
            raise Unsupported(f"pykbroker does not know whether {quoted(path)} is executable")
        return is_executable
    return test != "-d"


def _number(text: str) -> int:
    if not re.fullmatch(r"\s*[-+]?[0-9]{1,18}\s*", text):
        raise ValueError(f"{text}: integer expected")
    return int(text)
