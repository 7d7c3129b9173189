# The C types that Cython applies to key_offsets.py.

cimport cython

from wire.records.parsing cimport RecordCursor, int64

cdef int64 _HASH_MASK, _ENTRY_LENGTH, _HASH, _KEY_END, _KEYS_PER_YIELD, _YIELD_INTERVAL_BYTES
cdef int64 _HEADER_SIZE, _LOG_OVERHEAD, _ATTRIBUTES_OFFSET, _MAX_SMALL_BATCH_BYTES, _SPECIAL_ATTRIBUTES

@cython.final
cdef class KeyOffsets:
    cdef readonly int64 count, size
    cdef unsigned int[::1] _slots
    cdef long long[::1] _entries
    cdef object _storage, _keys_startswith
    cdef bytearray _keys
    cdef int64 _mask, _free_slot

    @cython.locals(slot=int64, perturb=int64, entry=int64, start=int64, has_same_length=bint)
    cdef Py_ssize_t _find(self, bytes key, int64 key_hash) except -1

    @cython.locals(entry=int64)
    cdef _insert(self, bytes key, int64 key_hash, offset)

    cdef _grow_entries(self)

    @cython.locals(
        slots="unsigned int[::1]", entries="long long[::1]",
        slot=int64, perturb=int64, number=int64, entry=int64, mask=int64,
    )
    cdef _grow_slots(self)

    cpdef add_records(self, bytes data, header, from_offset)

    @cython.locals(key=bytes, key_hash=int64, entry=int64)
    cdef _add(self, RecordCursor cursor, base_offset, from_offset)

    cpdef get(self, bytes key)

    @cython.locals(
        cursor=RecordCursor, key=bytes, spans=list, has_tombstones=bint,
        span_start=int64, span_end=int64, total=int64, max_timestamp_delta=int64,
    )
    cpdef latest_records(self, bytes data, header, bint keeps_tombstones)

    @cython.locals(key=bytes)
    cdef bint _supersedes_all(self, RecordCursor cursor, base_offset) except -1

cpdef bint is_small_batch(int64 size, int64 attributes) except -1

@cython.final
cdef class SmallBatches:
    cdef readonly int64 position
    cdef readonly object next_offset
    cdef bytes _chunk
    cdef int64 _limit, _end
    cdef object _end_offset, _crc32c, _base_offset, _last_offset, _producer_id
    cdef RecordCursor _records

    cpdef add_keys(self, KeyOffsets keys, from_offset, int64 max_size)

    cpdef skip_superseded(self, KeyOffsets keys, end_offset, last_offsets)

    @cython.locals(chunk=bytes, records_start=int64, size=int64, end=int64, length=int64, count=int64, checksummed=bytes)
    cdef bint _read(self) except -1

    cdef _advance(self)
