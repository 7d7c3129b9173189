"""The state machine of the transaction coordinator: transactional IDs, their states, and producer fencing.

Begin with states.py, and continue with machine.py. server/coordinators/transactions.py runs the machine.
"""
