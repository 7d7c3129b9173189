"""The TLS contexts and the SASL credentials that settings describe. Nodes and commands both use them.

tls_settings.py           OpenSSL contexts, from key stores and trust stores
sasl_credentials.py       the client side of PLAIN and SCRAM
oauth_tokens.py           the client side of OAUTHBEARER; provider_tls.py secures the requests to the identity provider
kerberos_credentials.py   the client side of GSSAPI, with kerberos_library.py and the gssapi_* modules

The code that verifies a client's credentials is in server/security.
"""
