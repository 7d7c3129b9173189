"""The group, transaction and share coordinators, which run the state machines of core/ on partitions of internal topics.

Begin with shard.py, which runs one machine on one partition. coordinator.py keeps a shard for each partition that this
broker leads. The timers and the effects, such as transaction markers, belong here too.
"""
