"""StreamsGroupTopologyDescriptionUpdate (key 93): upload a topology description (KIP-1331).

The broker requests it in a heartbeat response, and StreamsGroupDescribe v1 returns it.
"""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int8, Int16, Int32, Message, String

TopologyDescriptionNode = Group(
    "TopologyDescriptionNode",
    [
        Field("name", String),
        Field("node_type", Int8),  # 1 source, 2 processor, 3 sink
        Field("source_topics", Array(String)),
        Field("sink_topic", String, nullable="0+", default=None),
        Field("stores", Array(String)),
        Field("successors", Array(String)),  # the names of the downstream nodes
    ],
)

TopologyDescriptionSubtopology = Group(
    "TopologyDescriptionSubtopology",
    [
        Field("subtopology_id", String),
        Field("nodes", Array(TopologyDescriptionNode)),
    ],
)

TopologyDescriptionGlobalStore = Group(
    "TopologyDescriptionGlobalStore",
    [
        Field("source", TopologyDescriptionNode),
        Field("processor", TopologyDescriptionNode),
    ],
)

TopologyDescription = Group(
    "TopologyDescription",
    [
        Field("subtopologies", Array(TopologyDescriptionSubtopology)),
        Field("global_stores", Array(TopologyDescriptionGlobalStore)),
    ],
)

StreamsGroupTopologyDescriptionUpdateRequest = Message(
    "StreamsGroupTopologyDescriptionUpdateRequest",
    key=93,
    kind="request",
    versions="0",
    flexible="0+",
    fields=[
        Field("group_id", String),
        Field("member_id", String),
        Field("topology_epoch", Int32),
        Field("topology_description", TopologyDescription),
    ],
)

StreamsGroupTopologyDescriptionUpdateResponse = Message(
    "StreamsGroupTopologyDescriptionUpdateResponse",
    key=93,
    kind="response",
    versions="0",
    flexible="0+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+", default=None),
    ],
)
