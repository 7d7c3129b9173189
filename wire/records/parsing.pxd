# The C types that Cython applies to parsing.py. A variable that is not declared here remains a Python object.
# The docstring of parsing.py explains why these types cannot overflow.
#
# `object[unsigned char, mode='c']` is any contiguous buffer, indexed without a copy. A typed memoryview would do the same,
# but its support code doubles the build time.

cimport cython

ctypedef long long int64
ctypedef unsigned long long uint64

cdef int _VARINT_BITS, _VARLONG_BITS
cdef int64 _YIELD_INTERVAL_BYTES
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
cdef class RecordCursor:
    cdef bytes data
    cdef int64 count, index, yield_at
    cdef int64 start, after_timestamp, key_start, key_end, value_start, headers_start, end
    cdef int64 length, timestamp_delta, offset_delta

    @cython.locals(data=bytes, pos=int64, raw=int64, raw_end=int64, raw_delta=uint64, delta=int64)
    cdef bint advance(self) except -1

    cdef bytes key(self)

    cdef restart(self, bytes data, int64 count, int64 start)

@cython.locals(cursor=RecordCursor, min_delta=int64, max_delta=int64, null_keys=int64, largest=int64, is_consecutive=bint)
cpdef summarize_records(bytes data, header)

@cython.locals(cursor=RecordCursor)
cpdef decode_records(bytes data, header, emit, bint with_headers=*)

@cython.locals(headers=list, yield_at=int64, raw=int64, end=int64, _=int64)
cdef tuple _decode_headers(object[unsigned char, mode='c'] data, int64 pos)

@cython.final
cdef class RawRecords:
    cdef object _base_offset
    cdef RecordCursor _cursor

    @cython.locals(cursor=RecordCursor)
    cdef _read(self)

@cython.locals(cursor=RecordCursor)
cpdef find_by_timestamp(bytes data, header, from_offset, timestamp)
