"""The state machine of the share coordinator (KIP-932), which stores the delivery state of share-partitions.

Begin with machine.py. The state that a partition's leader keeps in memory belongs in core/sharing/.
"""
