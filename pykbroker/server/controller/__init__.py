"""The controller, which decides leaders, ISRs and topics, stores its decisions, and sends them to the brokers.

Begin with controller.py, and continue with partition_state_machine.py. The rules that need no I/O belong in
core/controller/.
"""
