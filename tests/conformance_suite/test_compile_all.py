"""pytest uses the bytecode that `make test` precompiles."""

from pathlib import Path

from _pytest.assertion import rewrite

from tests.compile_all import cache_of, compile_file


def test_pytest_uses_precompiled_bytecode(tmp_path: Path) -> None:
    path = tmp_path / "test_one.py"
    path.write_text("def test_one():\n    assert 1 + 1 == 3\n")
    compile_file(path)
    code = rewrite._read_pyc(path, cache_of(path))
    assert code is not None
    assert "@pytest_ar" in code.co_names
