"""`pykbroker run`: start the Kafka services that a command needs, from options or from a compose file."""
