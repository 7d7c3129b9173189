"""The code that the share group APIs have in common (KIP-932).

Begin with share_requests.py for the requests of share consumers. share_states.py handles those that brokers send to a share
coordinator. The delivery state of records belongs in core/sharing/ and server/sharing/.
"""
