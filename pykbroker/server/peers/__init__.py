"""This broker as a client of the other brokers and the controller.

Begin with peer.py, the client for one broker, and with connections.py, which keeps these clients. The modules named
`*_requests.py` have the requests of one subject each.
"""
