"""This broker's access to the cluster metadata: the metadata store, the cached image, and the election of the controller.

Begin with metadata_cache.py for reads, and with cluster_writer.py for writes. broker_stores.py describes the kinds of
store. The image and the formats of the znodes belong in core/cluster/.
"""
