"""The engine of `pykbroker copy`, which copies selected records to another topic, or dead letters to their origins.

A *job* (job.py) is a consumer group whose committed offsets are the copy's *position* in each source partition. The records
and the position are written in one transaction, so a record is either copied and behind the position, or neither.

A *round* is the range from the position to an end that is fixed when the round begins. The end is stored with the position.
A run finishes an interrupted round, or else begins a new one. So records that fail again, and return to the source during
the copy, are not copied in a loop.

    source_steps.py   reads the round in *steps*: some selected records, and the position after them
    routing.py        gives each record its target partition, headers and timestamp (origins.py)
    copy_run.py       gathers steps for a moment, and then writes them in one short transaction
    preview.py        only counts them

Invariants:

1. The position is read only after the transactional ID is acquired. That ends any transaction of an earlier run, and fences
   that run if it is still alive. So two runs never copy the same range. A fenced run takes the ID back only if the
   position still has its own run ID.
2. The position never passes a selected record that is neither copied nor skipped by the user. That includes a record
   that `--where` cannot decode only because its schema is unavailable.
3. No transaction is open while the source is read, or while the copy waits for its rate. An open one holds back the
   `read_committed` consumers of the target.
4. An aborted transaction is visible to other consumers. So a record that the target would reject is found beforehand
   wherever that is possible, and is otherwise found with a single aborted attempt.

Example: a round covers the offsets 0 to 5,310. The first transaction stores the position 0 and that end. The second one
writes 500 records and the position 530, and the run is killed during the third. The next run aborts that transaction, finds
the position 530 and the end 5,310, and continues there, although the source has grown.
"""
