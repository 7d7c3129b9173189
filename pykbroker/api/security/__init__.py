"""Authentication of connections and authorization of requests.

Begin with authentication.py for SASL, and with authorization.py for ACLs. The latter enforces the permissions of the API
table, which are built from operations.py. It finds a request's resources with named_resources.py, checks them with
client_authorizer.py, and removes details from responses with redaction.py. acl_filters.py and delegation_tokens.py have the
code that the handlers of those APIs share.

The SASL mechanisms and the stored ACLs and credentials belong in server/security/.
"""
