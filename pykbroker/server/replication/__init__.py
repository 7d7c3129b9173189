"""Replication: followers fetch from their leaders, and leaders shrink and expand their ISRs.

Begin with fetcher.py for a follower, and with isr_manager.py for a leader. replication.py connects the parts. The rules
that need no I/O belong in core/replication/.
"""
