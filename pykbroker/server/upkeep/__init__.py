"""The background tasks that maintain the logs: retention, compaction, the size limit, recovery, moves and repair.

Begin with upkeep.py, which starts them. A task decides when and in which thread the work runs. The work on a log's files
belongs in log/.
"""
