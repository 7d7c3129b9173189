"""The engine of `pykbroker backup` and `pykbroker restore`, which are ordinary clients of any Kafka cluster.

manifest            what a backup contains, and its file format
folder              the backup's directory: the lock, the commit of a run, and the segment files
source              reads the groups' offsets, the settings, the ACLs and the quotas of a cluster

backup_run          one run: which generation each topic goes to
partition_bounds    waits for the leaders, and reads the offsets between which a run copies
pruning             what --keep removes
verification        which saved segments a run verifies
topic_copy          appends a topic's new records, and notices where they do not continue the saved ones
repartition_topics  tells the deletions of Kafka Streams from losses

restore_run         checks everything, loads the topics, and then sets the offsets, the settings, the quotas and the ACLs
restore_plan        the options, and how each topic is restored
topic_check         checks a topic's records and settings, and what the cluster already has of it
restore_settings    a topic's settings while it is loaded, and afterwards
saved_records       reads a partition's saved records
salvage             finds the intact batches of a damaged segment
restored_records    recognizes the records of an earlier restore
restored_batches    builds the batches, with their original offsets if the cluster can keep them
topic_load          writes them
group_restore       sets the groups' offsets
schemas             merges the saved schemas into the registry's topic
"""
