"""The journal of a log directory, which makes the small tails of many logs durable with one sync.

Flushing a log costs several disk writes however little was appended, because its file has grown. So 100 partitions with
one new record each would cost hundreds. Instead, their tails are copied into one file that never grows, as in BookKeeper
and PostgreSQL. The segments stay complete and in Kafka's format, and nothing but a replay reads the journal.

    entry         bytes that were appended to one segment file, and their position in it
    round         the entries that one write and one sync make durable (rounds.py)
    link          a log's permission to journal one segment file. Its *marker* is an empty file beside that segment
                  (log/flushing/journal_link.py)
    checkpoint    the flush of all logs that have entries, after which the space of those entries is free (ring.py)
    live          a round is live until a later one has declared its space free
    replay        writing the live entries to their segments again, after a crash (replay.py, log_replay.py)

One rule decides what a replay writes: **an entry is written only if its log has the marker with the entry's link ID, and
only up to that marker's limit.** Whatever changes a segment other than by appending lowers the limit first:

    event                                        why its entries do no harm
    a truncation                                 the limit becomes the position of the truncation
    compaction, or the copy of a first segment   the log is flushed first, and the limit becomes 0
    retention, DeleteRecords                     a replay creates no file, and changes no log start offset
    a deletion, a move or a repair               the marker leaves with the old log, and no ID is used twice
    another program has opened the log           Apache Kafka and older releases delete the marker as a leftover

Invariants:

1. An entry continues flushed or journaled bytes without a gap, in a file whose name is durable. A link is therefore used
   only after an ordinary flush has covered its segment, its marker and the topic ID.
2. A round starts at a block boundary, and never in the space of a live round. So a torn write harms no acknowledged entry.
3. One round is written at a time, and none after a failed one. So only the last round can be torn, and any other missing
   live round is damage.
4. Space is declared free only after the segments and directories of its entries were synced successfully.
5. A replay only writes, also over bytes that look intact, because they may be the remains of a failed flush. It can be
   repeated, so it survives a second crash.
6. No log is opened while a journal may restore bytes to it. The replay syncs the segment and then sets the limit to 0.
7. This broker removes a marker only after the journal that names it, unless a full disk forces it to. So a log without one
   was opened by another program.
8. A journal serves one run of the broker. It is deleted when all its entries are flushed or replayed, so a clean shutdown
   leaves none, and deleted records do not linger in it.

Like the rest of the log, this relies on the file system to persist directory changes in order.

Example: orders-0 is flushed up to byte 4,000 of its segment, and payments-3 up to byte 900. Each gets a batch of 300 bytes.
Round 7 has both, and their producers are acknowledged when it is synced. Then the leader of orders-0 changes, and this
replica truncates the new batch, which sets its marker's limit to 4,000. The power fails, and the disk has neither batch.
The replay writes bytes 900 to 1,200 of payments-3, and nothing to orders-0. Recovery then scans both logs as usual.

server/partitions/journal_writer.py decides when to create a journal, write a round and begin a checkpoint. Kafka has no
counterpart.
"""
