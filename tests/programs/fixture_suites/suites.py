"""The description of a pytest suite, and the Hypothesis strategy that draws one."""

from __future__ import annotations

from typing import NamedTuple

from hypothesis import strategies as st

from tests.programs.fixture_suites.model import SCOPES

TOPICS = ("orders", "bills", "prices")

# How a fixture or a test gets the broker.
BROKER, SESSION, ADDRESS, EXPORTED = "kafka_broker", "kafka_session_broker", "servers", "EXPORTED"
DYNAMIC_BROKER, DYNAMIC_SESSION = (f"request.getfixturevalue({name!r})" for name in (BROKER, SESSION))
MIXIN = "self.kafka_broker"

# Where a test is defined.
FUNCTION, PLAIN_CLASS, UNITTEST_CLASS, MIXIN_CLASS = "function", "TestPlain", "UnittestTest", "MixinTest"


class Action(NamedTuple):
    """One step of a fixture or a test. `number` varies it, and `uses_api` prefers the test API to a client."""

    kind: str
    topic: str
    number: int
    uses_api: bool


class Code(NamedTuple):
    """The body of a fixture or a test.

    Attributes:
        thread: "joined" runs the actions in a thread. A "late" thread runs them when the next test's body begins.
        declares: The topics to declare as shared, together with the groups of its consumers. None declares nothing.
    """

    name: str
    access: str
    actions: tuple[Action, ...]
    thread: str | None = None
    declares: tuple[str, ...] | None = None


class Fixture(NamedTuple):
    code: Code
    scope: str
    autouse: bool
    parameters: tuple[str, ...]


class Case(NamedTuple):
    """A test. In a unittest class, `parameters` go into a `usefixtures` marker."""

    code: Code
    module: int
    parent: str
    parameters: tuple[str, ...]
    has_marker: bool


class Suite(NamedTuple):
    """A project. `tests` are in the order in which they run, and `class_code` has the setup code of the unittest classes."""

    fixtures: tuple[Fixture, ...]
    tests: tuple[Case, ...]
    class_code: tuple[Code, ...]
    always_resets: bool
    exports: bool

    def fixtures_of(self, test: Case) -> list[Fixture]:
        """Return the generated fixtures that a test uses, directly or through others."""
        names, found = set(test.parameters), []
        for each in reversed(self.fixtures):  # A fixture requests only earlier ones.
            if each.autouse or each.code.name in names:
                found.append(each)
                names.update(each.parameters)
        return found

    def accesses_of(self, test: Case) -> set[str]:
        return {test.code.access, *test.parameters, *(each.code.access for each in self.fixtures_of(test))}


def one_in(count: int) -> st.SearchStrategy[bool]:
    return st.sampled_from([False] * (count - 1) + [True])


def actions(kinds: list[str]) -> st.SearchStrategy[tuple[Action, ...]]:
    action = st.builds(Action, *map(st.sampled_from, (kinds, TOPICS)), st.integers(1, 3), st.booleans())
    return st.lists(action, max_size=3).map(tuple)


@st.composite
def suites(draw: st.DrawFn) -> Suite:
    is_careless = not draw(one_in(2))  # The others leave the broker few reasons to differ from the model.
    declares, exports, always_resets = (draw(one_in(count)) for count in (2, 4, 4))
    wide_access = [SESSION, ADDRESS, DYNAMIC_SESSION] + [EXPORTED] * exports
    narrow_access = [BROKER, BROKER, *wide_access] + [DYNAMIC_BROKER] * 3 * is_careless
    wide_kinds = ["create", "produce", "alter", "add user", "consume"] + ["forget consumer"] * is_careless
    narrow_kinds = [*wide_kinds, "produce", "delete", "remove users"]
    test_kinds = narrow_kinds + ["forget flush"] * 3 * is_careless

    def parameters(access: str, candidates: list[str]) -> tuple[str, ...]:
        names = [each for each in candidates if draw(st.booleans())]
        names += [access] if access in (BROKER, SESSION, ADDRESS) else []
        return tuple(draw(st.permutations([*dict.fromkeys(names)])))

    def wide_code(name: str, access: str) -> Code:
        steps, shared = draw(actions(wide_kinds)), None
        if declares and access in (SESSION, DYNAMIC_SESSION, MIXIN) and not draw(one_in(4)):
            extra = draw(st.sets(st.sampled_from(TOPICS)))
            shared = tuple(sorted(extra if is_careless else extra | {each.topic for each in steps}))
        threads = [None, "joined"] + ["late"] * (is_careless or shared is not None)
        return Code(name, access, steps, draw(st.sampled_from(threads)), shared)

    fixtures: list[Fixture] = []
    for number in range(draw(st.integers(0, 5))):
        name, scope = f"fixture_{number}", draw(st.sampled_from([*SCOPES, "function"]))
        if scope == "function":
            access, thread = draw(st.sampled_from(narrow_access)), draw(st.sampled_from([None, "joined"]))
            code = Code(name, access, draw(actions(narrow_kinds)), thread)
        else:
            code = wide_code(name, draw(st.sampled_from(wide_access)))
        wider = [each.code.name for each in fixtures if SCOPES.index(each.scope) <= SCOPES.index(scope)]
        fixtures.append(Fixture(code, scope, draw(one_in(4)), parameters(code.access, wider)))

    tests = []
    for number in range(draw(st.integers(2, 6))):
        parent = draw(
            st.sampled_from([FUNCTION, FUNCTION, FUNCTION, PLAIN_CLASS, UNITTEST_CLASS, MIXIN_CLASS])
        )
        access = MIXIN if parent == MIXIN_CLASS else draw(st.sampled_from(narrow_access))
        if parent == UNITTEST_CLASS:
            access = EXPORTED if exports else ADDRESS
        code = Code(f"test_{number}", access, draw(actions(test_kinds)))
        names = parameters(access, [BROKER, *(each.code.name for each in fixtures)])
        tests.append(Case(code, draw(st.integers(0, 1)), parent, names, draw(one_in(8))))

    class_code, parents = [], {each.parent for each in tests}
    if UNITTEST_CLASS in parents:
        class_code.append(wide_code("unittest_class", EXPORTED if exports else ADDRESS))
    if MIXIN_CLASS in parents:
        class_code.append(wide_code("mixin_class", MIXIN))
        class_code.append(Code("mixin_fixture", MIXIN, draw(actions(narrow_kinds))))
    order = tuple(draw(st.permutations(tests)))
    return Suite(tuple(fixtures), order, tuple(class_code), always_resets, exports)
