# The C types that Cython applies to checksums.py.

cimport cython

from wire.records.parsing cimport int64

cdef int64 _HEADER_SIZE, _LOG_OVERHEAD, _MAGIC_OFFSET, _MAGIC_V2, _ATTRIBUTES_OFFSET, _CODEC_MASK, _CONTROL_BIT
cdef int64 _LENGTH_OFFSET, _CRC_OFFSET, _LAST_DELTA_OFFSET, _MAX_INT32, _MAX_COPIED_BYTES, _UINT32_MASK, _RESTART_CRC

@cython.locals(value=int64)
cdef int64 _uint32(bytes data, Py_ssize_t at) except -1

@cython.locals(attributes=int64)
cdef bint _is_failed_marker(bytes chunk, Py_ssize_t at) except -1

@cython.locals(complement=int64, index=Py_ssize_t)
cdef int _replace_prefix(bytearray copy, Py_ssize_t at, int64 previous_crc) except -1

@cython.final
cdef class BatchVerifier:
    cdef readonly int64 position, intact_size, next_offset
    cdef readonly bint is_damaged, is_confirmed
    cdef public bint joins_batches
    cdef int64 _size, _end_offset, _previous_size, _previous_offset
    cdef int64 _batch_end, _base_offset, _record_span, _stored_crc, _crc
    cdef object _crc32c

    @cython.locals(chunk_start=int64, chunk_end=int64, start=Py_ssize_t, stop=Py_ssize_t, may_join=bint)
    cpdef feed(self, bytes chunk)

    cpdef on_overlap(self)

    @cython.locals(
        copy=bytearray, at=Py_ssize_t, next_offset=int64, crc=int64, size=int64, last_delta=int64,
        is_small=bint, is_next=bint, is_in_range=bint, is_ordinary=bint,
    )
    cdef _skip_intact_run(self, bytes chunk, Py_ssize_t start)

    @cython.locals(size=int64, offset_high=int64, last_delta=int64)
    cdef bint _begin_batch(self, bytes chunk, Py_ssize_t at) except -1

    cdef _end_batch(self)
