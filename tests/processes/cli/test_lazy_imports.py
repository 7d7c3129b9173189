"""A process imports the optional parts and the slow libraries only when it needs them."""

from __future__ import annotations

import subprocess
import sys

from pykbroker.testing import Broker
from tests.support.paths import ROOT


def test_client_commands_do_not_import_trio(broker: Broker) -> None:
    """Trio takes longer to import than everything else together."""
    program = (
        "import sys; from pykbroker.cli import main;"
        f"code = main(['topics', '--bootstrap-server', '{broker.bootstrap_servers}']);"
        "assert code == 0, code; assert not {'trio', 'ssl', 'asyncio'} & {*sys.modules}, sorted(sys.modules)"
    )
    subprocess.run([sys.executable, "-c", program], check=True, capture_output=True)


def test_help_imports_no_command() -> None:
    program = (
        "import sys; from pykbroker.cli import main; from pykbroker.cli.commands import MODULES;"
        "assert main(['--help']) == 0; assert not {*MODULES.values()} & {*sys.modules}"
    )
    subprocess.run([sys.executable, "-c", program], check=True, capture_output=True)


def test_normal_startup_loads_no_recording() -> None:
    code = (
        "import sys; from pykbroker.testing import Broker; Broker().stop();"
        "print([name for name in sys.modules if name.endswith(('.emulation', '.emulated_versions'))])"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True).strip() == "[]"


def test_metrics_modules_are_not_imported_without_the_port() -> None:
    program = "import sys, pykbroker.assembly.process; print({'h11', 'pykbroker.metrics'} & {*sys.modules})"
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=True
    )
    assert done.stdout == "set()\n"


def test_normal_startup_does_not_import_the_races() -> None:
    code = (
        "import sys; from pykbroker.testing import Broker; Broker().stop();"
        "print([name for name in sys.modules if name.startswith('pykbroker.races')])"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True).strip() == "[]"


def test_normal_startup_does_not_import_the_coordinators() -> None:
    code = (
        "import sys; from pykbroker.testing import Broker; Broker().stop();"
        "print([name for name in sys.modules if '.coordinators.' in name or '.groups.streams' in name])"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True).strip() == "[]"


def test_codec_libraries_are_imported_lazily() -> None:
    """This keeps the broker's startup fast."""
    code = (
        "import sys, wire.records.record, wire.records.compression, pykbroker.log.directories.log_manager\n"
        "heavy = {'zlib', 'zlib_ng', 'cramjam', 'lz4', 'crc32c', 'backports.zstd', 'json', 'uuid'} & set(sys.modules)\n"
        "assert heavy <= {'zlib'}, heavy\n"
    )
    subprocess.run([sys.executable, "-c", code], check=True)


def test_importing_a_message_loads_neither_construct_nor_the_code_generator() -> None:
    """This keeps startup fast."""
    script = (
        "import sys, wire.messages.fetch as f; assert 'construct' not in sys.modules; f.FetchRequest();"
        "assert 'wire.codegen' not in sys.modules; assert not f.FetchRequest._parsers;"
        "f.FetchRequest.parse(4, *f.FetchRequest.build(4, f.FetchRequest())); assert 'construct' not in sys.modules"
    )
    subprocess.run([sys.executable, "-c", script], check=True)
