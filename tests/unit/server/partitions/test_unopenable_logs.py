"""A log that cannot be opened stays offline and unchanged until it is readable, and other logs keep working."""

from __future__ import annotations

import errno
from pathlib import Path
from unittest.mock import Mock

import pytest

from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from tests.support.handlers.storage_broker import StorageBroker, batch, topic, values
from wire.errors import ErrorCode

EPOCHS = "leader-epoch-checkpoint"


def append(broker: StorageBroker, name: str, value: bytes) -> None:
    """Append a record and flush it, so that all files of the log exist."""
    broker.partition(name).append_as_leader(batch(value), AppendOrigin.CLIENT)
    broker.partition(name).log.flush()


def read(broker: StorageBroker, name: str) -> list[bytes | None]:
    return values(broker.partition(name).read(0, 1 << 20).records)


def assert_offline(broker: StorageBroker, name: str) -> None:
    with pytest.raises(ApiError) as raised:
        broker.partition(name)
    assert raised.value.code == ErrorCode.KAFKA_STORAGE_ERROR


@pytest.mark.parametrize("crash", [False, True])
def test_unopenable_log_is_offline_until_repaired_and_others_work(
    broker: StorageBroker, tmp_path: Path, crash: bool
) -> None:
    broker.set_topics(topic("bad"), topic("good"))
    for name in ("bad", "good"):
        append(broker, name, b"1")
    if crash:
        broker.log_dirs.abandon()
    else:
        broker.replicas.close()
    bad = tmp_path / "log0" / "bad-0"
    (bad / EPOCHS).rename(bad / "away")
    (bad / EPOCHS).mkdir()  # A directory, because permissions would not stop root.
    broker.start()
    assert read(broker, "good") == [b"1"]
    assert_offline(broker, "bad")
    broker.replicas.retry_failed()
    assert_offline(broker, "bad")
    broker.restart()
    append(broker, "good", b"2")
    (bad / EPOCHS).rmdir()
    (bad / "away").rename(bad / EPOCHS)
    broker.replicas.retry_failed()
    broker.recover_logs()
    assert read(broker, "bad") == [b"1"]
    append(broker, "bad", b"2")
    broker.restart()
    assert read(broker, "bad") == read(broker, "good") == [b"1", b"2"]


def test_clean_shutdown_does_not_skip_recovery_of_an_offline_log(
    broker: StorageBroker, tmp_path: Path
) -> None:
    broker.set_topics(topic("t"))
    append(broker, "t", b"whole")
    path = tmp_path / "log0" / "t-0"
    (path / EPOCHS).unlink()
    (path / EPOCHS).mkdir()
    with open(path / f"{0:020}.log", "ab") as file:
        file.write(batch(b"torn")[:-1])
    broker.restart(crash=True)
    broker.restart()
    (path / EPOCHS).rmdir()
    broker.restart()
    assert read(broker, "t") == [b"whole"]
    append(broker, "t", b"next")


def test_topic_with_an_offline_log_can_be_deleted(broker: StorageBroker, tmp_path: Path) -> None:
    broker.set_topics(topic("t"))
    append(broker, "t", b"1")
    (tmp_path / "log0" / "t-0" / EPOCHS).unlink()
    (tmp_path / "log0" / "t-0" / EPOCHS).mkdir()
    broker.restart(crash=True)
    broker.delete_topics("t")
    broker.set_topics(topic("t", generation=1))
    assert read(broker, "t") == []
    assert broker.log_dirs.purge() == 1


@pytest.mark.parametrize("length", [214, 215, 249])
def test_log_with_a_long_name_can_be_renamed_to_stray(
    broker: StorageBroker, tmp_path: Path, length: int
) -> None:
    """The suffix has 40 characters, which would exceed the file name limit after the longest topic names."""
    name = "L" * length
    broker.set_topics(topic(name))
    append(broker, name, b"1")
    broker.metadata.swap(broker.metadata.image.without_topics([name]))
    broker.restart(crash=True)
    (stray,) = [path for path in (tmp_path / "log0").iterdir() if path.is_dir()]
    assert stray.name.endswith("-stray")
    broker.restart()


def test_failed_deletion_after_a_recovery_is_retried(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    broker = StorageBroker(tmp_path, recovers=False)
    broker.set_topics(topic("t"))
    append(broker, "t", b"1")
    broker.restart(crash=True)
    broker.delete_topics("t")
    with monkeypatch.context() as patch:
        patch.setattr(broker.log_dirs.files, "rename", Mock(side_effect=OSError(errno.EIO, "broken")))
        broker.recover_logs()
        assert not broker.replicas.retry_failed()
    assert broker.replicas.retry_failed()
    assert broker.log_dirs.purge() == 1
    broker.log_dirs.abandon()
