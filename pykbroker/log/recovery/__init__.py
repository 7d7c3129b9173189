"""The loading and recovery of a log, and the replay of its batches."""
