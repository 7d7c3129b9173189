"""The metrics that clients push (KIP-714): their subscriptions, the validation of their requests, and the latest values.

Begin with clients.py.
"""
