"""Turn services into the description of a stack.

Understanding a service:

    selection.py                which services are started
    start_command.py            what `entrypoint` and `command` do (image_scripts.py)
    setup_commands.py           the commands that create topics, users and ACLs
    kafka.py, redpanda.py       a broker's settings (image_input.py, missing_jaas.py, redpanda_ports.py)
    registry.py, zookeeper.py   the settings of the other servers
    mounts.py                   the warnings and errors for mounted files that are not applied

Building the stack:

    clusters.py, loopback.py    which services belong together, and their addresses on this machine
    plan.py                     the resulting description of the stack (server.py, cluster_spec.py)
"""
