"""The clock, randomness, files, sockets and threads, behind interfaces that tests can replace.

Begin with world.py, which bundles them for a broker. The in-memory replacements belong in testing/simulated/.
"""
