"""The variables of one shell process."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pykbroker.base.text.variables import MAX_VALUE
from pykbroker.testing.docker.containers.shell.system import Abort, Unsupported

DEFAULT_IFS = " \t\n"
DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"  # Docker's
MAX_SIZE = 8 * MAX_VALUE
DYNAMIC = re.compile(
    r"_|BASH\w+|DIRSTACK|EPOCH(SECONDS|REALTIME)|FUNCNAME|GROUPS|HISTCMD|LINENO|PIPESTATUS|S?RANDOM|SECONDS"
)
"""bash computes these, even after an assignment."""
PRESET = re.compile(
    r"BASH|COMP_WORDBREAKS|E?UID|(HOST|MACH|OS)TYPE|OPT(ERR|IND)|PPID|PS4|SHELL(OPTS)?|SHLVL|TERM"
    r"|HOME|LANG|JAVA_HOME|(JAVA|KAFKA|SCALA)_VERSION"
)
"""bash, Docker or an image sets these to values that are not known."""
NOT_ASSIGNABLE = re.compile(
    r"BASH\w+|CDPATH|(EXEC|GLOB)IGNORE|FUNCNEST|FUNCNAME|GROUPS|POSIXLY_CORRECT|E?UID|PPID|SHELLOPTS|TMOUT"
)
"""These are read-only, or change how bash behaves."""


class Variable(NamedTuple):
    """A variable. It has no values while it is unset, and one unless it is an array."""

    values: tuple[str, ...] = ()
    is_array: bool = False
    is_exported: bool = False
    is_readonly: bool = False
    is_temporary: bool = False  # assigned for one command


class Variables(dict[str, Variable]):
    """The variables by name. The methods that change one raise Unsupported and Abort."""

    @classmethod
    def of_process(cls, environment: Mapping[str, str], directory: str) -> Variables:
        inherited = {name: Variable((value,), is_exported=True) for name, value in environment.items()}
        own = {"IFS": Variable((DEFAULT_IFS,)), "PWD": Variable((directory,))}
        return cls({"PATH": Variable((DEFAULT_PATH,)), **inherited, **own})

    def __missing__(self, name: str) -> Variable:
        return Variable()

    @property
    def environment(self) -> dict[str, str]:
        return {
            name: each.values[0]
            for name, each in self.items()
            if each.is_exported and each.values and not each.is_array
        }

    def is_unknown(self, name: str) -> bool:
        return bool(DYNAMIC.fullmatch(name) or (not self[name].values and PRESET.fullmatch(name)))

    def text(self, name: str, default: str = "") -> str:
        return next(iter(self[name].values), default)

    def writable(self, name: str) -> Variable:
        if self[name].is_readonly or NOT_ASSIGNABLE.fullmatch(name):
            raise Unsupported(f"changing the read-only or special variable {name} is not supported")
        return self[name]

    def assign(self, name: str, values: Sequence[str], is_array: bool = False, exports: bool = False) -> None:
        """Replace an array, or else the first value."""
        old = self.writable(name)
        rest = () if is_array else old.values[1:]
        self[name] = old._replace(
            values=(*values, *rest), is_array=is_array or old.is_array, is_exported=exports or old.is_exported
        )
        if sum(len(value) + 100 for each in self.values() for value in each.values) > MAX_SIZE:
            raise Abort(f"the variables have more than {MAX_SIZE} characters")
