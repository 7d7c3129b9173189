"""The commands that show, record and replay the traffic of clients. tools/traffic does the work."""
