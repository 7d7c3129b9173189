"""Tests of parsing paths in configuration files and options, which no shell has expanded."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.base.text.paths import HAS_DRIVES, check_windows_path, is_within, parse_path


@pytest.mark.parametrize(
    "text", ["~/kafka", "$HOME/kafka", "${HOME}/kafka", '"~/kafka"', "file:///home/a/kafka"]
)
def test_home_directory_is_expanded(monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    monkeypatch.setenv("HOME", "/home/a")
    monkeypatch.setenv("USERPROFILE", "/home/a")
    assert parse_path(text) == "/home/a/kafka"


def test_existing_literal_path_wins(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "~").mkdir()
    assert parse_path("~") == "~"
    assert parse_path("a b~") == "a b~"


@pytest.mark.parametrize("text", ["$NOBODY_HAS_SET_IT/kafka", "~nobody-is-called-so/kafka", "%NOBODY%/kafka"])
def test_unexpanded_variable_is_rejected(text: str) -> None:
    if HAS_DRIVES and text[0] == "~":
        pytest.skip("Windows expands ~name for any name")
    with pytest.raises(ValueError, match="write the full path"):
        parse_path(text)


def test_unmatched_quote_is_rejected() -> None:
    with pytest.raises(ValueError, match="it begins or ends with a quote"):
        parse_path("'/data")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("C:\\kafka\\logs", "this is a Windows path; in WSL it is /mnt/c/kafka/logs"),
        ("d:/kafka", "this is a Windows path; in WSL it is /mnt/d/kafka"),
    ],
)
def test_windows_path_is_rejected_elsewhere(text: str, message: str) -> None:
    if HAS_DRIVES:
        assert parse_path(text) == parse_path(f'"{text}"') == text
        assert parse_path("file:///C:/a%20b") == "C:/a b"
        return
    with pytest.raises(ValueError, match=message):
        parse_path(text)


@pytest.mark.parametrize(
    "text", ["C:\\data", "c:/my data", "\\\\server\\share\\kafka", "\\data\\kafka", "data", "..\\data"]
)
def test_unambiguous_windows_paths_are_accepted(text: str) -> None:
    check_windows_path(text)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('C:\\my data" --port 9092', "leave out the backslash"),  # --data-dir "C:\my data\" --port 9092
        ("C:datakafka", "write each backslash twice"),  # C:\data\kafka in a .properties file
        ("C:\tmpkafka-logs", "write each backslash twice"),
        ("\\serversharekafka", "write each backslash twice"),
        ("C:", "as in C:/data"),
    ],
)
def test_misleading_windows_paths_are_rejected(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        check_windows_path(text)


def test_is_within_compares_whole_path_components() -> None:
    assert is_within("/data/a", "/data")
    assert is_within("/data", "/data")
    assert is_within("/data", "/")
    assert not is_within("/data.zk", "/data")
    assert is_within("/DATA/a", "/data") is HAS_DRIVES
