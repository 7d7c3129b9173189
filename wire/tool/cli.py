"""The commands of `python -m wire`.

Exit codes: 0 for success, 1 for invalid input (the readable part is still printed), 2 for a usage error.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from wire.catalog import all_messages
from wire.describe import schema
from wire.errors import WireError
from wire.schema import Message
from wire.text_encoding import decode_text
from wire.tool import layout, table
from wire.tool.decoding import FRAMED, Decoded, collect_errors, decode_body, decode_request, decode_response
from wire.tool.hex_input import read_hex, read_input
from wire.tool.json_format import to_bytes, to_json
from wire.tool.streams import ResponseIndex, exchanges

EXAMPLES = """\
examples:
  python -m wire show Fetch --version 12
  python -m wire decode 0000001300120003000000010002636c00037831023100
  python -m wire decode --response Metadata --version 12 --file response.hex
  python -m wire decode --stream requests.bin --replies responses.bin
  python -m wire decode --json --file request.hex | python -m wire encode
See docs/tools/wire.md for more."""


def parser() -> argparse.ArgumentParser:
    root = argparse.ArgumentParser(
        prog="python -m wire",
        description="Show the layout of Kafka protocol messages, and decode or encode them.",
        epilog=EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    commands = root.add_subparsers(dest="command", required=True, metavar="COMMAND")
    command = commands.add_parser("apis", help="list the APIs with their keys, versions and header versions")
    command.add_argument("--json", action="store_true", help="print JSON")

    command = commands.add_parser("show", help="show the fields of a message")
    command.add_argument("name", help="a message (FetchRequest), or an API name or key (Fetch, 1)")
    command.add_argument("--version", type=int, help="show the wire layout of this version only")
    command.add_argument("--header", action="store_true", help="include the header (requires --version)")

    command = commands.add_parser("schema", help="print message declarations")
    command.add_argument("name", nargs="*", help="messages, such as FetchRequest (default: all)")
    command.add_argument("--json", action="store_true", help="use the format of Kafka's message definitions")

    command = commands.add_parser("decode", help="decode bytes field by field")
    command.add_argument("hex", nargs="*", help="the bytes in hex (default: read --file or stdin)")
    command.add_argument("--file", help="a file with hex, a hex dump or raw bytes; - for stdin")
    input_kind = command.add_mutually_exclusive_group()
    input_kind.add_argument("--request", action="store_true", help="decode a request (the default)")
    input_kind.add_argument(
        "--response", metavar="API", help="decode a response of this API name or key (requires --version)"
    )
    input_kind.add_argument(
        "--message", metavar="NAME", help="decode a body without a header, or a stored key or value"
    )
    input_kind.add_argument("--stream", metavar="FILE", help="decode all requests of one connection")
    command.add_argument("--replies", metavar="FILE", help="that connection's responses (requires --stream)")
    command.add_argument(
        "--version",
        type=int,
        help="the message version (default for a stored key or value: its int16 prefix)",
    )
    command.add_argument(
        "--length", choices=FRAMED, default="auto", help="whether the bytes start with a length prefix"
    )
    command.add_argument(
        "--json", action="store_true", help="print JSON for encode; with --stream, one line per message"
    )
    command.add_argument("--paths", action="store_true", help="print each field's full path, for grep")

    command = commands.add_parser("encode", help="encode the JSON that decode prints")
    command.add_argument("--file", default="-", help="a file with one or more messages (default: stdin)")
    command.add_argument("--raw", action="store_true", help="write raw bytes instead of hex")
    return root


def main(arguments: list[str] | None = None) -> int:
    """Run one command and return the exit code."""
    options_parser = parser()
    options = options_parser.parse_args(arguments)
    if problem := usage_error(options):
        options_parser.error(problem)
    try:
        code = COMMANDS[options.command](options)
        sys.stdout.flush()
    except BrokenPipeError:
        # The reader closed the pipe. Keep the interpreter's final flush from reporting that again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    except WireError as error:
        print(f"python -m wire: {error}", file=sys.stderr)
        return 1
    except OSError as error:
        print(f"python -m wire: {error.filename}: {error.strerror}", file=sys.stderr)
        return 1
    return code


def usage_error(options: argparse.Namespace) -> str:
    """Return the error for an invalid combination of options, or ""."""
    if options.command == "show" and options.header and options.version is None:
        return "--header requires --version, which determines the header version"
    if options.command != "decode":
        return ""
    if options.response and options.version is None:
        return "--response requires --version, because a response does not contain its version"
    if options.version is not None and not (options.response or options.message):
        return "--version requires --response or --message; a request contains its own version"
    if options.replies and not options.stream:
        return "--replies requires --stream"
    if options.hex and (options.file or options.stream):
        return "give the bytes either as arguments or in a file, not both"
    return ""


def print_apis(options: argparse.Namespace) -> int:
    rows = layout.api_rows()
    if options.json:
        print_json([row._asdict() for row in rows])
    else:
        print_lines(layout.api_lines())
    return 0


def print_messages(options: argparse.Namespace) -> int:
    found = layout.find_messages(options.name)
    for index, message in enumerate(found):
        if index:
            print()
        if options.version is None:
            print_lines(layout.message_lines(message))
        else:
            print_lines(layout.version_lines(message, options.version, options.header))
    return 0


def print_schema(options: argparse.Namespace) -> int:
    found = [message for name in options.name for message in layout.find_messages(name)] or all_messages()
    if options.json:
        print_json(schema(found))
        return 0
    for message in found:
        print_lines(layout.message_lines(message))
        print()
    return 0


def decode(options: argparse.Namespace) -> int:
    if options.stream:
        return decode_stream(options)
    data = read_hex(" ".join(options.hex)) if options.hex else read_input(read_file(options.file or "-"))
    if not data:
        raise WireError("there are no bytes to decode")
    return show(_decode_input(data, options), options)


def _decode_input(data: bytes, options: argparse.Namespace) -> Decoded:
    if options.message:
        return decode_body(data, _find_message(options.message), _body_version(options))
    if options.response:
        return decode_response(
            data, _find_response(options.response), options.version, FRAMED[options.length]
        )
    return decode_request(data, FRAMED[options.length])


def _find_message(name: str) -> Message:
    found = layout.find_messages(name)
    if len(found) > 1:
        raise WireError(f"{name} is ambiguous; use {found[0].name} or {found[1].name}")
    return found[0]


def _find_response(name: str) -> Message:
    found = layout.find_messages(name)[-1]
    if found.kind != "response":
        raise WireError(f"{found.name} is not a response")
    return found


def _body_version(options: argparse.Namespace) -> int | None:
    """Return the value of --version. None means that the bytes start with the version."""
    message = _find_message(options.message)
    if options.version is None and message.kind not in ("key", "value", "data"):
        raise WireError(f"{message.name} does not contain its version; give --version ({message.versions})")
    version: int | None = options.version
    return version


def decode_stream(options: argparse.Namespace) -> int:
    code = 0
    number = 0
    replies = ResponseIndex(read_input(read_file(options.replies))) if options.replies else None
    for number, exchange in enumerate(exchanges(read_input(read_file(options.stream)), replies), 1):
        code |= show(exchange.request, options, f"#{number} at byte {exchange.request_at}: ")
        if exchange.response:
            code |= show(
                exchange.response, options, f"response to #{number} at byte {exchange.response_at}: "
            )
        elif replies and not options.json:
            print(f"no response to #{number}\n")
    unmatched = replies.unmatched() if replies else ()
    for frame in unmatched:
        code = 1
        text = (
            f"response at byte {frame.at}: correlation ID {frame.correlation_id} matches no pending request"
        )
        print(f"python -m wire: {text}", file=sys.stderr)
    return code


def show(decoded: Decoded, options: argparse.Namespace, prefix: str = "") -> int:
    """Print one message. Return 1 if it has errors, and 0 otherwise."""
    problems = [(decoded.error, decoded.data)] if decoded.error else []
    problems += collect_errors(decoded)  # type: ignore[arg-type]
    if options.json:
        print(json.dumps(to_json(decoded), indent=None if prefix else 1, ensure_ascii=False))
    else:
        lines = table.message_table(decoded, options.paths)
        print(prefix + next(lines))
        print_lines(lines)
    sys.stdout.flush()  # Keep the errors after the table on a terminal.
    for error, data in problems:
        context = "" if data is decoded.data else "decompressed records"
        for line in table.error_lines(error, data, context or decoded.title):
            print(line, file=sys.stderr)
    if prefix and not options.json:
        print()
    return 1 if problems else 0


def encode(options: argparse.Namespace) -> int:
    for data in _documents(read_file(options.file)):
        encoded = to_bytes(data)
        if options.raw:
            sys.stdout.buffer.write(encoded)
        else:
            print(encoded.hex())
    return 0


def _documents(data: bytes) -> Iterator[Any]:
    """Yield consecutive JSON values, flattening top-level arrays."""
    decoder = json.JSONDecoder()
    try:
        text = decode_text(data)
        pos = len(text) - len(text.lstrip())
        while pos < len(text):
            value, pos = decoder.raw_decode(text, pos)
            yield from value if isinstance(value, list) else [value]
            while pos < len(text) and text[pos].isspace():
                pos += 1
    except (ValueError, RecursionError) as error:
        raise WireError(f"not JSON: {error}") from None


def read_file(name: str) -> bytes:
    return sys.stdin.buffer.read() if name == "-" else Path(name).read_bytes()


def print_lines(lines: Iterator[str]) -> None:
    for line in lines:
        print(line)


def print_json(data: Any) -> None:
    json.dump(data, sys.stdout, indent=1)
    print()


COMMANDS = {
    "apis": print_apis,
    "show": print_messages,
    "schema": print_schema,
    "decode": decode,
    "encode": encode,
}
