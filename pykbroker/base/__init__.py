"""What the broker and the tools both build on: the operating system, text, TLS and HTTP.

Nothing here reads a setting or handles a Kafka request. Of the other modules in pykbroker/, it imports only errors.py.
"""
