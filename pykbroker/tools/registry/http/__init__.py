"""The registry's REST API, with the paths, parameters and error codes of Confluent Schema Registry.

server.py   connections, error responses, and forwarding to the leader
basic_auth.py   HTTP basic authentication
routes.py   the handler for each path and method
request.py  the validated path, query and body of a request
reads.py    handlers that only read
writes.py   handlers that turn a request into a command (see decisions/)
"""
