"""The cluster metadata as values, and the formats in which it is stored.

Begin with image.py, and continue with znodes.py. Reading and writing the metadata store belong in server/cluster/.
"""
