"""The controller's decisions: leaders, ISRs, replica assignments, and the validation of topics and configs.

Begin with leader_election.py. Storing a decision and sending it to the brokers belong in server/controller/.
"""
