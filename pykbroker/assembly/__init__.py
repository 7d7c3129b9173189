"""Builds a node from its components, and runs it.

broker.py, components.py, security.py   a broker; process.py runs it as a process
controller.py                           a node that stores the metadata and has no broker
ensemble.py                             a server of a ZooKeeper ensemble
store_process.py                        the main task of a process with a metadata store and no broker
quorum_plan.py, voters_file.py          a node's role in the metadata quorum, and the rereading of its voters
"""
