"""Metadata recovery, which rebuilds lost or outdated cluster metadata from the brokers' log directories.

Begin with loss_detection.py, which notices the loss, and continue with restore_from_logs.py.
"""
