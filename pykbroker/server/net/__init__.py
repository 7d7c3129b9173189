"""Listeners and client connections: framing, TLS, and the limits on connections and their memory.

Begin with connection.py, and continue with listener.py and ports.py. What a request means belongs in api/, and the
connections that this broker opens to others belong in server/peers/.
"""
