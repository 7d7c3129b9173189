"""An exhaustive model of voter changes: python -m tests.programs.simulation.voters.model NODES.

Any node may run any list of two or more voters that the rules allow, at any time. That covers edits, restarts, switches and
returns. A term is one step, and may end after any voters have adopted its epoch, logged the record, or been admitted. One
disk may be lost. The model checks that each leader has the last committed write.

The rules are the product's own functions. The search is in C++ (model.cpp), because five nodes have millions of states.
It renames the nodes after each step, so their numbers in a trace hold for one state only.
"""

from __future__ import annotations

import argparse
import ctypes
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

from zk.ensemble import change_rules, quorum

# Lists cross to C++ as bit sets, in which 0 is the empty list. These two cases are no lists.
MAY_CHOOSE = -1
NOT_REPORTED = -1
Callback = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.POINTER(ctypes.c_int))


class Result(NamedTuple):
    state_count: int
    violation: str


def node_ids(bits):
    return tuple(node for node in range(bits.bit_length()) if bits >> node & 1)


def is_quorum(servers, voters, provisional, *_):
    return quorum.is_quorum(node_ids(servers), node_ids(voters), {*node_ids(provisional)})


def is_full_member(member_of, running, *_):
    return change_rules.is_full_member(node_ids(member_of), node_ids(running))


def required_voters(node, member_of, recorded, running, *_):
    required = change_rules.required_voters(node, node_ids(member_of), node_ids(recorded), node_ids(running))
    return MAY_CHOOSE if required is change_rules.MAY_CHOOSE else sum(1 << each for each in required)


def is_unsafe_change(voters, *reported):
    member_of = {node: node_ids(bits) for node, bits in enumerate(reported) if bits != NOT_REPORTED}
    return change_rules.find_unsafe_change(node_ids(voters), member_of) is not None


def build(directory):
    """Compile the search in a directory, and load it."""
    library = Path(directory) / "model.so"
    source = Path(__file__).with_suffix(".cpp")
    subprocess.run(["c++", "-std=c++17", "-O2", "-shared", "-fPIC", "-o", library, source], check=True)
    search = ctypes.CDLL(str(library)).explore
    search.restype = ctypes.c_char_p
    return search


def explore(search, node_count):
    errors = []

    def as_callback(rule):
        def call(arguments):
            try:
                return int(rule(*arguments[:6]))
            except Exception as error:  # ctypes would only print it.
                errors.append(error)
                return 0

        return Callback(call)

    rules = [as_callback(each) for each in (is_quorum, is_full_member, required_voters, is_unsafe_change)]
    state_count = ctypes.c_uint64()
    violation = search(node_count, (Callback * len(rules))(*rules), ctypes.byref(state_count))
    if errors:
        raise errors[0]
    return Result(state_count.value, violation.decode())


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nodes", type=int, choices=(3, 4, 5))
    node_count = parser.parse_args().nodes
    with tempfile.TemporaryDirectory() as directory:
        result = explore(build(directory), node_count)
    print(f"{result.violation or 'No violation'} in {result.state_count} states")
    return bool(result.violation)


if __name__ == "__main__":
    sys.exit(main())
