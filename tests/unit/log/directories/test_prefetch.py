"""A cluster's broker has the kernel read its logs' partition.metadata before it registers."""

from pykbroker.base.machine import page_cache
from pykbroker.base.machine.files import DiskFiles
from pykbroker.log.directories.prefetch import prefetch_partition_metadata


def test_prefetch_skips_what_is_missing_or_not_a_log(tmp_path, monkeypatch):
    prefetched = []
    monkeypatch.setattr(page_cache, "_start_reading", lambda file, *_: prefetched.append(file.pread(9, 0)))
    (tmp_path / "meta.properties").write_text("version=0")
    for name in ("a-0", "b-0", "c-0", "foreign"):
        (tmp_path / name).mkdir()
    for name in ("a-0", "c-0", "foreign"):
        (tmp_path / name / "partition.metadata").write_text(name)

    prefetch_partition_metadata(DiskFiles(), [str(tmp_path / "unmounted"), str(tmp_path)], lambda: None)

    assert sorted(prefetched) == [b"a-0", b"c-0"]
