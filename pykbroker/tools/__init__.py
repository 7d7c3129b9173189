"""The programs around the broker: a Kafka client, and the web console, traffic proxy and schema registry built on it.

Each works with any Kafka cluster. The broker imports none of them, and their command lines are in cli/.
"""
