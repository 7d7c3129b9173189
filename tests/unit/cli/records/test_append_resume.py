"""`import --append --resume` writes exactly the missing records, or refuses."""

import json
from collections import Counter

import pytest

from pykbroker.tools.client import append_journal
from pykbroker.tools.client.append_journal import PartitionProgress
from pykbroker.tools.client.partitioner import partition_for_key
from pykbroker.tools.client.record_writer import Producer, with_sequence
from wire.records.batch import HEADER_SIZE, pack_header, read_header
from wire.records.record import Record, build_batch


def line(key, value, **fields):
    return json.dumps({"key": key, "value": str(value), "timestamp_type": "CreateTime", **fields}) + "\n"


LINES = [line(f"k{number}", number) for number in range(40)]


@pytest.fixture
def file(broker, tmp_path):
    broker.create_topic("orders", 2)
    return tmp_path / "letters.jsonl"


@pytest.fixture
def append(run, file):
    return lambda *options: run("import", str(file), "--topic", "orders", "--append", *options)


def interrupt(append, file, count=25):
    """Stop an import at a malformed line, and then fix that line."""
    file.write_text("".join([*LINES[:count], "wrong\n", *LINES[count:]]))
    done = append()
    file.write_text("".join(LINES))
    return done


def add_originals(broker, numbers, partitioner="murmur2"):
    for number in numbers:
        broker.produce("orders", str(number), key=f"k{number}", partitioner=partitioner)


def counts(broker):
    return Counter(int(each.value) for each in broker.records("orders"))


def journals(file):
    return [*file.parent.glob(".pykbroker-import-*")]


def test_equal_records_of_other_producers_do_not_count(append, file, broker):
    add_originals(broker, range(40))
    assert "25 records written to orders; run the same command with --resume" in interrupt(append, file).err
    add_originals(broker, range(25, 40))
    assert append("--resume").err == "15 records written to orders\n"
    assert counts(broker) == {number: 2 if number < 25 else 3 for number in range(40)}

    assert not journals(file)
    done = append("--resume")
    assert (done.code, "no interrupted import" in done.err) == (1, True)


def test_resumed_run_can_be_resumed_after_an_unacknowledged_write(run, append, file, broker):
    interrupt(append, file, 10)
    file.write_text("".join(LINES[:30]))
    with broker.faults.on("Produce").fail_after("UNKNOWN_SERVER_ERROR"):
        assert append("--resume").code == 1
    file.write_text("".join(LINES))
    assert run("import", str(file), "--topic", "orders", "--resume").err == "10 records written to orders\n"
    assert counts(broker) == Counter(range(40))


def test_records_that_readers_cannot_see_yet_are_not_written_twice(append, file, broker, monkeypatch):
    interrupt(append, file)
    monkeypatch.setattr("pykbroker.cli.records.append_run.read_written", lambda *_: {})
    append("--resume")
    assert max(counts(broker).values()) == 1


def test_append_alone_repeats_no_part_of_the_same_file(append, file, broker):
    interrupt(append, file)
    done = append()
    assert (done.code, "already written 25 of the records" in done.err) == (1, True)

    file.write_text("".join(LINES[25:]))
    assert "is not a partial import" in append("--resume").err
    assert append().code == 0
    assert counts(broker) == Counter(range(40))


def test_resume_keeps_the_partitioner(append, file, broker):
    add_originals(broker, range(100, 120), "crc32")
    interrupt(append, file)
    add_originals(broker, range(200, 220), "murmur2")
    assert "an earlier run has placed keys with crc32" in append("--resume", "--partitioner", "murmur2").err
    assert append("--resume").code == 0
    ours = [each for each in broker.records("orders") if int(each.value) < 40]
    assert [each.partition for each in ours] == [partition_for_key(each.key, 2, "crc32") for each in ours]
    assert len(ours) == 40


def test_resume_of_an_empty_topic_does_not_infer_from_its_own_records(run, file, broker):
    keys = [f"c{number}" for number in range(20)]
    placed = [line(key, -1, partition=partition_for_key(key.encode(), 2, "crc32")) for key in keys]
    file.write_text("".join([*placed, "wrong\n"]))
    run("import", str(file), "--topic", "orders")
    file.write_text("".join([*placed, *LINES]))
    assert run("import", str(file), "--topic", "orders", "--resume").err == "40 records written to orders\n"


CHANGES = {
    "have been deleted": lambda run, broker, file: broker.faults.lose_records("orders", 1),
    "number of partitions": lambda run, broker, file: run(
        "topic", "alter", "orders", "--partitions", "3", "--yes"
    ),
    "is unreadable": lambda run, broker, file: journals(file)[0].write_text(""),
    "is missing": lambda run, broker, file: journals(file)[0].unlink(),
}


@pytest.mark.parametrize("reason", CHANGES)
def test_resume_refuses_what_it_cannot_know(run, append, file, broker, reason):
    interrupt(append, file)
    CHANGES[reason](run, broker, file)
    before = counts(broker)
    done = append("--resume")
    assert (done.code, reason in done.err, counts(broker)) == (1, True, before)


def test_deleted_records_before_the_last_batch_do_not_matter(append, file, broker):
    interrupt(append, file)
    broker.faults.lose_records("orders", 0, before=3)
    assert append("--resume").err == "15 records written to orders\n"


def test_import_needs_no_writable_directory(append, file, monkeypatch):
    def refuse(*_):
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(append_journal.JournalFile, "save", refuse)
    assert "25 records written to orders; --resume will not work" in interrupt(append, file).err


def test_plain_import_replaces_the_journal_of_an_append_that_wrote_nothing(run, append, file, broker):
    file.write_text("".join(LINES))
    with broker.faults.on("Produce").fail("UNKNOWN_SERVER_ERROR"):
        append()
    assert journals(file)
    interrupt(lambda: run("import", str(file), "--topic", "orders"), file)
    assert run("import", str(file), "--topic", "orders", "--resume").code == 0
    assert counts(broker) == Counter(range(40))


def stored_batch(offset, producer, sequence):
    batch = with_sequence(build_batch([Record(0, 0, None, b"a")] * 2), producer, sequence)
    return (
        pack_header(read_header(batch)._replace(base_offset=offset), [batch[HEADER_SIZE:]])
        + batch[HEADER_SIZE:]
    )


def test_progress_follows_wrapping_sequences_and_notices_compacted_batches():
    ours = Producer(7, 0)
    progress = PartitionProgress(ours, start=10)
    progress.add_batches(stored_batch(20, ours, 2**31 - 2) + stored_batch(22, ours, 0))
    assert (progress.count, progress.has_gap) == (2**31 + 2, False)
    progress.add_batches(stored_batch(26, Producer(8, 0), 0))
    assert (progress.count, progress.has_gap) == (2**31 + 2, True)
