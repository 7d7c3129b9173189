"""The header and the rows of a CSV file, as spreadsheets and databases write it.

Above the header, there may be Excel's line `sep=;` and a title. What the columns mean is up to csv_records.py.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice, pairwise
from typing import NamedTuple

from pykbroker.base.text.words import strip_quotes
from pykbroker.tools.client.record_files.csv_escapes import BACKSLASH, detect_escape, to_standard_csv

SEPARATORS = ",;\t|"
SEPARATOR_LINE = re.compile(r'"?sep=(.)"?[,;\t]*\s*', re.IGNORECASE)
QUOTED_TEXT = re.compile(r'"[^"]*"')
OPENING_QUOTE = re.compile(r'(?:^|[,;\t|]) ?"')
SAMPLE_LINES = 30
MAX_TITLES = 5
MAX_SNIFFED_CHARS = 500
"""The time of `csv.Sniffer` grows faster than the length of its text."""


class Header(NamedTuple):
    """A header. `title_lines` is the number of lines above it, without a `sep=` line."""

    separator: str
    title_lines: int


HeaderFinder = Callable[[Sequence[str], str], Header | None]
"""Takes the first lines and the possible separators. It may raise ValueError."""


class Row(NamedTuple):
    """A row with the number of its last line."""

    line: int
    cells: list[str]


class Table(NamedTuple):
    """A CSV file. `rows` omits the empty ones, and raises a ValueError that names the line.

    `escape` is None if it was not given, and the first rows do not show it (csv_escapes.py).
    """

    names: list[str]
    header_line: int
    has_title: bool
    rows: Iterator[Row]
    escape: str | None


def read_table(
    lines: Iterable[str], first_line: int, find_header: HeaderFinder, max_chars: int, escape: str | None
) -> Table | None:
    """Read up to the header, or return None if there is none. Raise ValueError, which names the line."""
    csv.field_size_limit(max_chars)
    source, separators = iter(lines), SEPARATORS
    sample = [next(source)]
    if declared := SEPARATOR_LINE.fullmatch(sample[0]):
        sample, separators, first_line = [], declared[1], first_line + 1
    sample += islice(source, SAMPLE_LINES)
    try:
        header = find_header(sample, separators)
    except ValueError as error:
        raise ValueError(f"line {first_line}: {error}") from None
    if header is None:
        return None
    separator, skipped = header
    has_spaces = has_spaces_after_separators(sample[skipped], separator)
    escape = escape or detect_escape(sample[skipped:], separator, is_whole_file=len(sample) < SAMPLE_LINES)
    table_lines: Iterable[str] = chain(sample[skipped:], source)
    if escape == BACKSLASH:
        table_lines = to_standard_csv(table_lines)
    rows = read_rows(table_lines, first_line + skipped, separator, has_spaces)
    names = [strip_quotes(each) for each in next(rows).cells]
    has_title = any(any(cells_of(each, separator)) for each in sample[:skipped])
    return Table(names, first_line + skipped, has_title, checked(rows, len(names)), escape)


def has_spaces_after_separators(header: str, separator: str) -> bool:
    """Return whether a header has a space after a separator. Such spaces are then not part of any field."""
    return f"{separator} " in QUOTED_TEXT.sub('""', header)


def read_rows(lines: Iterable[str], first_line: int, separator: str, has_spaces: bool) -> Iterator[Row]:
    reader = csv.reader(lines, delimiter=separator, strict=True, skipinitialspace=has_spaces)
    try:
        for cells in reader:
            if any(each.strip().strip("\x1a") for each in cells):  # DOS ends a file with that character.
                yield Row(first_line + reader.line_num - 1, cells)
    except csv.Error as error:
        reason = str(error)
        if "expected after" in reason:
            reason = (
                "a quoted cell continues after its closing quote; write a quote in it twice, or if a backslash"
                " escapes it, as in Spark's files, give `pykbroker import --csv-escape backslash`"
            )
        raise ValueError(f"line {first_line + reader.line_num - 1}: {reason}") from None


def checked(rows: Iterable[Row], width: int) -> Iterator[Row]:
    for row in rows:
        if len(row.cells) != width:
            hint = "put text that contains the separator in double quotes"
            raise ValueError(
                f"line {row.line}: it has {len(row.cells)} fields, but the header has {width}; {hint}"
            )
        yield row


def cells_of(line: str, separator: str) -> list[str]:
    """Split one line, without spaces and quotes. This accepts the malformed quotes that a title can have."""
    text = line.replace("\r", " ").rstrip("\n")
    cells = next(csv.reader([text], delimiter=separator, skipinitialspace=True), [])
    return [strip_quotes(each) for each in cells]


def find_table_header(lines: Sequence[str], separators: str) -> Header | None:
    """Find a header with any names. Raise ValueError if two separators fit, or if the first line may be a title.

    The rows decide where they can. From the header alone, `csv.Sniffer` would split `date;weight, kg` at its comma.
    """
    headers = [Header(each, count_title_lines(lines, each)) for each in separators]
    headers = [each for each in headers if each.title_lines < len(lines)]
    if not headers:
        return None
    untitled = [Header(each, 0) for each in separators]
    if all(regular_width(lines, each) == 1 for each in untitled):
        return untitled[0]

    if regular := [each for each in dict.fromkeys(untitled + headers) if regular_width(lines, each) > 1]:
        return topmost_header(regular)

    # No separator gives a regular table: a row has a mistake, or the quotes are escaped as in Spark's files.
    if sniffed := [each for each in headers if sniff(lines[each.title_lines], separators) == each.separator]:
        header = max(sniffed, key=lambda each: each.title_lines)
        unquoted = QUOTED_TEXT.sub("", lines[header.title_lines])
        rivals = [Header(each, header.title_lines) for each in separators if each in unquoted]
        return max([header, *rivals], key=lambda each: count_fitting_rows(lines, each))

    if has_table_below(lines, separators):
        raise ValueError(
            "this line has one field, and later ones have several; if it is a title, add an empty line before the header,"
            " and otherwise put text that contains the separator in double quotes"
        )
    return headers[0]


def count_fitting_rows(lines: Sequence[str], header: Header) -> int:
    """Return the number of lines below a header that have as many cells as the header."""
    header_width, *widths = (len(cells_of(each, header.separator)) for each in lines[header.title_lines :])
    return widths.count(header_width)


def topmost_header(headers: Sequence[Header]) -> Header:
    """Return the header with the fewest lines above it, or raise ValueError if there are two."""
    title_lines = min(each.title_lines for each in headers)
    first, *others = (each for each in headers if each.title_lines == title_lines)
    if others:
        second = others[0].separator
        raise ValueError(
            f"the separator could be {first.separator!r} or {second!r}; add a first line such as sep={second}"
        )
    return first


def sniff(header: str, separators: str) -> str | None:
    """Return the separator of a header, or None if the header has one column."""
    unquoted = QUOTED_TEXT.sub("", header)
    try:
        return csv.Sniffer().sniff(unquoted[:MAX_SNIFFED_CHARS], separators).delimiter
    except csv.Error:
        return None


def has_table_below(lines: Sequence[str], separators: str) -> bool:
    """Return whether two consecutive lines near the top look like a header and a row with several columns."""
    filled = [line for line in lines if line.strip()]
    pairs = pairwise(filled[1 : MAX_TITLES + 2])
    return any(regular_width(pair, Header(each, 0)) > 1 for pair in pairs for each in separators)


def regular_width(lines: Sequence[str], header: Header) -> int:
    """Return the number of columns if the lines are valid CSV with a complete header and equally wide rows, or else 0."""
    lines = lines[header.title_lines :]
    if not lines:
        return 0
    has_spaces = has_spaces_after_separators(lines[0], header.separator)
    reader = csv.reader(lines, delimiter=header.separator, strict=True, skipinitialspace=has_spaces)
    rows: list[list[str]] = []
    try:
        rows.extend(reader)
    except csv.Error as error:
        # The last line may be within a quoted cell, because the file continues.
        if "end of data" not in str(error):
            return 0
    if not rows:
        return 0
    names = [each.strip() for each in rows[0]]
    # A spreadsheet can add empty columns at the end, and pandas does not name its first column.
    used_width = max((at + 1 for row in rows for at, cell in enumerate(row) if cell.strip()), default=0)
    # A character that only ends the lines, such as a trailing tab, must not compete with one between the names.
    only_ends_lines = used_width == 1 and len(names) > 1
    unquoted_header = QUOTED_TEXT.sub('""', lines[0])
    first_name = unquoted_header.partition(header.separator)[0]
    if only_ends_lines and any(separator in first_name for separator in SEPARATORS):
        return 0
    # With commas, `id;"weight, kg"` would be split within its quotes.
    if len(names) > 1 and header.separator not in unquoted_header:
        return 0
    is_complete = any(names) and all(names[1:used_width])
    is_regular = all(len(row) == len(names) for row in rows if any(row))
    return len(names) if is_complete and is_regular else 0


def count_title_lines(lines: Sequence[str], separator: str) -> int:
    """Return the number of lines above the header.

    A title begins in the first column and has fewer values than the header. Either an empty row follows it, or it is one
    value that a spreadsheet has padded with separators. Anything else could be a header, so it is not skipped.
    """
    rows = [cells_of(each, separator) for each in lines]
    filled = [sum(map(bool, each)) for each in rows]
    first = next((at for at, count in enumerate(filled) if count), len(rows))
    for at in range(first + 1, len(rows)):
        if ends_in_quoted_cell(lines[at - 1]):
            break
        above = [row for row in rows[:at] if any(row)]
        if filled[at] > max(filled[:at]):
            is_padded = all(len(row) > 1 and not any(row[1:]) for row in above)
            is_title = all(row[0] for row in above) and (
                is_padded or (not filled[at - 1] and len(above) <= MAX_TITLES)
            )
            if is_title:
                return at
            if len(above) > MAX_TITLES or len(rows[at]) == len(rows[first]):
                break
    return first


def ends_in_quoted_cell(line: str) -> bool:
    """Return whether a cell continues on the next line. The quote in `12" pizzas` opens no cell."""
    return line.count('"') % 2 == 1 and OPENING_QUOTE.search(line) is not None
