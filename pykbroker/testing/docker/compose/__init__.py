"""Read Docker Compose files into the services of pykbroker/testing/docker/containers.

document.py       variables, `include`, `extends` and several files
service_keys.py   which keys are applied, and the long form of their values
service.py        one service (command_words.py, dockerfile.py)
"""
