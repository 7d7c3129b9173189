"""The SASL mechanisms, ACLs, quotas and delegation tokens of a running node, and the security of its controller listeners.

Begin with mechanisms.py for authentication, and with authorizer.py for ACLs. api/security/ applies them to requests, and
the rules and stored formats belong in core/security/.
"""
