"""The commands that check, recover or copy what a cluster has stored: its logs and its metadata."""
