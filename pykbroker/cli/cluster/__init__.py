"""`pykbroker cluster`, which runs several brokers on this machine as child processes."""
