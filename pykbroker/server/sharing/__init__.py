"""The delivery of records to share groups (KIP-932), from the partitions that this broker leads.

Begin with share_partition_manager.py. The states of in-flight records belong in core/sharing/, and the share coordinator
that stores them is in server/coordinators/.
"""
