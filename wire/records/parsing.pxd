# The C types that Cython applies to parsing.py. A variable that is not declared here remains a Python object.
# The docstring of parsing.py explains why these types cannot overflow.
#
# `object[unsigned char, mode='c']` is any contiguous buffer, indexed without a copy. A typed memoryview would do the same,
# but its support code doubles the build time.

cimport cython

ctypedef long long int64
ctypedef unsigned long long uint64

cdef int _VARINT_BITS, _VARLONG_BITS
cdef int64 _YIELD_INTERVAL_BYTES, _SHARDS, _HASH_MASK, _ENTRY_LENGTH, _HASH, _KEY_END, _KEYS_PER_YIELD
cdef int64 _MAX_SMALL_BATCH_BYTES, _SPECIAL_ATTRIBUTES, _PAGE_BYTES, _PAGE_SPAN
cdef uint64 _UINT64_MASK

@cython.locals(byte=uint64, shift=int)
cdef (uint64, int64) _finish_varint(object[unsigned char, mode='c'] data, int64 pos, uint64 raw, int max_bits) except *

cdef _negative_length(field, raw)
cdef _wrong_length(index)
cdef _trailing_bytes(count)

@cython.locals(size=int64, yield_at=int64, raw=int64, _=int64)
cdef int64 _skip_headers(object[unsigned char, mode='c'] data, int64 pos) except -1

@cython.locals(
    max_raw_delta=uint64, raw_delta=uint64, is_regular=bint,
    pos=int64, yield_at=int64, raw_index=int64, raw=int64, raw_end=int64,
)
cpdef validate_records(object[unsigned char, mode='c'] data, int64 count)

@cython.final
cdef class _RecordCursor:
    cdef bytes data
    cdef int64 count, index, yield_at
    cdef int64 start, after_timestamp, key_start, key_end, value_start, headers_start, end
    cdef int64 length, timestamp_delta, offset_delta

    @cython.locals(data=bytes, pos=int64, raw=int64, raw_end=int64, raw_delta=uint64, delta=int64)
    cdef bint advance(self) except -1

    cdef bytes key(self)

@cython.locals(cursor=_RecordCursor, min_delta=int64, max_delta=int64, null_keys=int64, largest=int64, is_consecutive=bint)
cpdef summarize_records(bytes data, header)

@cython.locals(cursor=_RecordCursor)
cpdef decode_records(bytes data, header, emit, bint with_headers=*)

@cython.locals(headers=list, yield_at=int64, raw=int64, end=int64, _=int64)
cdef tuple _decode_headers(object[unsigned char, mode='c'] data, int64 pos)

@cython.final
cdef class RawRecords:
    cdef object _base_offset
    cdef _RecordCursor _cursor

cdef _raw_record(_RecordCursor cursor, offset, key)

@cython.locals(cursor=_RecordCursor)
cpdef find_by_timestamp(bytes data, header, from_offset, timestamp)

@cython.final
cdef class _KeyShard:
    cdef object slots, entries
    cdef bytearray keys
    cdef list pages
    cdef int64 mask, free_slot

    @cython.locals(slot=int64, perturb=int64, entry=int64, entry_hash=int64, previous_end=int64, page=int64, start=int64, end=int64)
    cdef Py_ssize_t find(self, bytes key, int64 key_hash) except -1

    @cython.locals(entry=int64, page=int64, count=int64)
    cdef insert(self, bytes key, int64 key_hash, offset)

    @cython.locals(
        slots="object[unsigned int, mode='c']", entries="object[long long, mode='c']",
        slot=int64, perturb=int64, number=int64, entry=int64, mask=int64,
    )
    cdef _grow_slots(self)

@cython.final
cdef class KeyOffsets:
    cdef list _shards
    cdef readonly int64 count, size

    cpdef add_records(self, bytes data, header, from_offset)

    @cython.locals(key=bytes, key_hash=int64, shard=_KeyShard, entry=int64)
    cdef _add(self, _RecordCursor cursor, base_offset, from_offset)

    @cython.locals(key_hash=int64, shard=_KeyShard)
    cpdef get(self, bytes key)

    @cython.locals(cursor=_RecordCursor, key=bytes, latest=list)
    cpdef latest_records(self, bytes data, header)

    @cython.locals(key=bytes)
    cdef bint _supersedes_all(self, _RecordCursor cursor, base_offset) except -1

cpdef bint is_small_batch(int64 size, int64 attributes) except -1

@cython.final
cdef class SmallBatches:
    cdef readonly int64 position
    cdef readonly object next_offset
    cdef bytes _chunk
    cdef int64 _limit, _end
    cdef object _end_offset, _crc32c, _base_offset, _last_offset, _producer_id
    cdef _RecordCursor _records

    cpdef add_keys(self, KeyOffsets keys, from_offset, int64 max_size)

    cpdef skip_superseded(self, KeyOffsets keys, end_offset, last_offsets)

    @cython.locals(chunk=bytes, records_start=int64, size=int64, end=int64)
    cdef bint _read(self) except -1

    cdef _advance(self)
