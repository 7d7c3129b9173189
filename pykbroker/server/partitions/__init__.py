"""The replicas on this broker: their roles, high watermarks, appends, reads and flushes.

Begin with partition.py for one replica, and with replica_manager.py for all of them. flush_rule.py says when a replica
must flush, and log_flusher.py does it. The files belong in log/, and fetching from a leader belongs in
server/replication/.
"""
