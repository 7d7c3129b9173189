"""The two places in which a compaction pass can run: a worker thread, or a child process."""
