"""The engine of `pykbroker backup` and `pykbroker restore`, which are ordinary clients of any Kafka cluster.

manifest         what a backup contains, and its file format
folder           the backup's directory: the lock, the commit of a run, and the segment files
source           reads the groups' offsets, the settings, the ACLs and the quotas of a cluster
topic_copy       appends a topic's new records, and notices where they do not continue the saved ones
backup_run       one run: which generation each topic goes to, and what --keep removes
saved_records    reads a partition's saved records, and maps their offsets to those after a restore
restore_plan     chooses and checks everything before a restore changes the cluster
permissions      checks that the user may do all of a restore
restore_run      creates and loads the topics, and then sets the offsets, the settings, the quotas and the ACLs
schemas          merges the saved schemas into the registry's topic
"""
