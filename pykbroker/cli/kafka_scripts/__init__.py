"""Stand-ins for Kafka's shell scripts. For example, kafka_topics.py has the options and the output of kafka-topics.sh.

Every module named kafka_* is a command (cli/commands.py). Other programs parse the output, so text that imitates Kafka's
must not change.
"""
