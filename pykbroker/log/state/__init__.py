"""The state that is derived from a log's batches: its producers and its leader epochs."""
