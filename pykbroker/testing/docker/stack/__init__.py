"""A stack: the brokers, metadata stores and schema registries that `pykbroker run` and the container classes start.

Everything runs in threads of one process, keeps its data in memory and listens on loopback only. So the end of the process
leaves nothing behind, however it ends. testing/docker/containers/spec.py describes a stack, running.py starts one, and
setup.py applies its setup commands.
"""
