"""The in-flight records of share groups on a partition's leader (KIP-932): acquisition, acknowledgement and sessions.

Begin with partition.py. The members of share groups belong in core/groups/share/, and the stored state in
core/share_state/.
"""
