"""Requests from and to the controller.

Begin with controller_requests.py, which validates those that the controller sends to this broker, or with forwarding.py,
which sends admin requests to the controller. waiting_admin_clients.py disconnects the clients that wait for a former
controller. The controller itself is in server/controller/.
"""
