"""The rules and stored formats of security: principals, ACLs, SCRAM credentials, tokens and quotas.

Begin with acls.py for authorization, and with scram.py for credentials. The caches and the SASL servers belong in
server/security/.
"""
