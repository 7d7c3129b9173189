"""The rules of replication: the ISR, the high watermark, throttling, and the controller's commands to replicas.

Begin with in_sync_replicas.py. The tasks that fetch and change ISRs belong in server/replication/.
"""
