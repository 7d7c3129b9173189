"""The code that the APIs which read or change local partitions share.

Begin with partition_results.py, which keeps one partition's error from affecting the others. pending_flushes.py lets a
request wait for a log's flush, and recovering_logs.py for its recovery. The partitions themselves are in server/partitions/.
"""
