"""The partition log in Kafka's file format, and the log directories that hold the logs.

Code belongs here if it reads or writes these files. It gets the file system and the time from its caller, and starts no
task or thread. Leaders, followers and the high watermark belong in server/partitions/.

Begin with log.py for one log, and continue with segments/segment.py. directories/log_manager.py has all logs of a broker,
and docs/architecture.md lists the other packages in the order of their imports.
"""
