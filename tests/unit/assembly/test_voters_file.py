"""A running voter takes its list from the settings file, unless the file is half-written or invalid."""

from __future__ import annotations

import logging
from functools import partial

import pytest

from pykbroker.assembly.quorum_plan import with_rereading
from pykbroker.assembly.voters_file import VotersFile
from pykbroker.config.kraft_quorum import VOTERS, parse_voters, plan_quorum_role
from pykbroker.config.loading import load

OLD = "1@a:9093,2@b:9093,3@c:9093"
NEW = "1@a:9093,2@b:9093,4@d:9093,5@e:9093"
HEAD = "node.id=1\nprocess.roles=controller\ncontroller.listener.names=CONTROLLER\nlisteners=CONTROLLER://:9093\n"


def voters(text):
    return parse_voters(VOTERS, text)


@pytest.fixture
def path(tmp_path):
    file = tmp_path / "server.properties"
    file.write_text(f"{HEAD}{VOTERS}={OLD}\n")
    return file


@pytest.fixture
def file(path):
    opened = VotersFile(str(path), partial(load, str(path)), voters(OLD))
    assert opened.refresh() == voters(OLD)
    return opened


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_edited_list_is_read(path, file, encoding, newline):
    path.write_text(f"{HEAD}{VOTERS} = {NEW}\n", encoding, newline=newline)
    assert file.refresh() == voters(NEW)


@pytest.mark.parametrize("value", [NEW, NEW.replace(",", ",\\\n  ")], ids=["one line", "continued"])
def test_no_start_of_a_file_changes_the_list(path, file, value):
    text = f"{HEAD}{VOTERS}={value}\n"
    for length in range(len(HEAD) - 5, len(text)):
        path.write_text(text[:length])
        assert file.refresh() == voters(OLD), text[:length]
    path.write_text(text)
    assert file.refresh() == voters(NEW)


@pytest.mark.parametrize(
    ("lines", "problem"),
    [
        (f"{VOTERS}={NEW},6@f\n", "is not ID@HOST:PORT"),
        (f"{VOTERS}={NEW},1@f:9093\n", "the same ID"),
        (f"{VOTERS}=\n", "empty"),
        (f"{VOTERS}={NEW}\nnum.partitions=many\n", "num.partitions"),
        (f"{VOTERS}={NEW}\nx=\\u12\n", "\\u"),
        (f"{VOTERS}={NEW}", "no line break"),
        ("", "no longer has"),
        (None, "missing"),
    ],
)
def test_invalid_file_is_reported_once_and_changes_nothing(path, file, caplog, lines, problem):
    if lines is None:
        path.unlink()
    else:
        path.write_text(HEAD + lines)
    assert [file.refresh(), file.refresh()] == [voters(OLD)] * 2
    (warning,) = [each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING]
    assert problem in warning


def test_edits_of_other_settings_are_not_examined(path, file, caplog):
    path.write_text(f"{HEAD}num.partitions=many\n{VOTERS}={OLD}")
    assert file.refresh() == voters(OLD)
    assert caplog.messages == []


def test_unchanged_list_on_an_unterminated_last_line_is_not_reported(path, caplog):
    caplog.set_level(logging.INFO)
    path.write_text(f"{HEAD}{VOTERS}={OLD}")
    file = VotersFile(str(path), partial(load, str(path)), voters(OLD))
    assert [file.refresh(), file.refresh()] == [voters(OLD)] * 2
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("environ", "sets", "is_reread"),
    [({}, [], True), ({}, [f"{VOTERS}={OLD}"], False), ({"KAFKA_CONTROLLER_QUORUM_VOTERS": OLD}, [], False)],
)
async def test_file_is_reread_unless_it_is_overridden(path, environ, sets, is_reread):
    reload = partial(load, str(path), environ, sets)
    settings = reload()
    plan = with_rereading(plan_quorum_role(settings.config), str(path), settings.origins, reload)
    path.write_text(f"{HEAD}{VOTERS}={NEW}\n")
    assert (plan.read_voters and await plan.read_voters()) == (voters(NEW) if is_reread else None)
