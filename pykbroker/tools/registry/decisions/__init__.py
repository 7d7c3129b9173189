"""Decide which records a write request appends to the schemas topic, and what its response is.

    decide(subjects, command) -> Decision(changes, result)   has no side effects; raises RegistryError
    append the changes to the topic                          writing.py
    subjects.apply(record)                                   the reader thread; the only way in which the state changes
    respond                                                  only after that

loader.py parses schemas, lookup.py finds a schema that is already registered, compatibility.py checks a new version against
the earlier ones, and request_cache.py keeps that work outside the write lock.
"""
