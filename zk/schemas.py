"""The messages of ZooKeeper's client protocol (zookeeper.jute), declared like Kafka's in wire/messages.

Version 1 of ConnectRequest and ConnectResponse adds the `read_only` byte, which the earliest clients do not send. A
response has the version of its request.
"""

from __future__ import annotations

from collections.abc import Sequence

from wire.schema import Array, Bool, Bytes, Field, Group, Int32, Int64, Message, Text

Stat = Group(
    "Stat",
    [
        Field("czxid", Int64),
        Field("mzxid", Int64),
        Field("ctime", Int64),
        Field("mtime", Int64),
        Field("version", Int32),
        Field("cversion", Int32),
        Field("aversion", Int32),
        Field("ephemeral_owner", Int64),
        Field("data_length", Int32),
        Field("num_children", Int32),
        Field("pzxid", Int64),
    ],
)
Acl = Group("Acl", [Field("perms", Int32), Field("scheme", Text), Field("id", Text, nullable="0+")])
ClientInfo = Group("ClientInfo", [Field("scheme", Text), Field("user", Text)])


def _message(kind: str, name: str, fields: Sequence[Field], versions: str = "0") -> Message:
    return Message(name, key=None, kind=kind, versions=versions, flexible="none", fields=fields)


def _request(name: str, *fields: Field) -> Message:
    return _message("request", name, fields)


def _response(name: str, *fields: Field) -> Message:
    return _message("response", name, fields)


_PATH = Field("path", Text)
_WATCH = Field("watch", Bool)
_DATA = Field("data", Bytes, nullable="0+", default=None)
_ACL = Field("acl", Array(Acl), nullable="0+")
_VERSION = Field("version", Int32)
_STAT = Field("stat", Stat)
_PATHS = [
    Field(name, Array(Text), nullable="0+") for name in ("data_watches", "exist_watches", "child_watches")
]

# -- the session

ConnectRequest = _message(
    "request",
    "ConnectRequest",
    [
        Field("protocol_version", Int32),
        Field("last_zxid_seen", Int64),
        Field("timeout_ms", Int32),
        Field("session_id", Int64),
        Field("password", Bytes, nullable="0+"),
        Field("read_only", Bool, "1+"),
    ],
    versions="0-1",
)
ConnectResponse = _message(
    "response",
    "ConnectResponse",
    [
        Field("protocol_version", Int32),
        Field("timeout_ms", Int32),
        Field("session_id", Int64),
        Field("password", Bytes),
        Field("read_only", Bool, "1+"),
    ],
    versions="0-1",
)
AuthPacket = _request(
    "AuthPacket", Field("type", Int32), Field("scheme", Text), Field("auth", Bytes, nullable="0+")
)
WhoAmIResponse = _response("WhoAmIResponse", Field("client_info", Array(ClientInfo)))

# -- reading

# For sync, getACL, getEphemerals, getAllChildrenNumber and deleteContainer.
PathRequest = _request("PathRequest", _PATH)
ReadRequest = _request("ReadRequest", _PATH, _WATCH)  # exists, getData, getChildren, getChildren2
PathResponse = _response("PathResponse", _PATH)  # create, sync
StatResponse = _response("StatResponse", _STAT)  # exists, setData, setACL
GetDataResponse = _response("GetDataResponse", _DATA, _STAT)
GetChildrenResponse = _response("GetChildrenResponse", Field("children", Array(Text)))  # getEphemerals, too
GetChildren2Response = _response("GetChildren2Response", Field("children", Array(Text)), _STAT)
GetACLResponse = _response("GetACLResponse", _ACL, _STAT)
GetAllChildrenNumberResponse = _response("GetAllChildrenNumberResponse", Field("total_number", Int32))

# -- writing

CreateRequest = _request("CreateRequest", _PATH, _DATA, _ACL, Field("flags", Int32))
CreateTTLRequest = _request(
    "CreateTTLRequest", _PATH, _DATA, _ACL, Field("flags", Int32), Field("ttl_ms", Int64)
)
Create2Response = _response("Create2Response", _PATH, _STAT)
VersionRequest = _request("VersionRequest", _PATH, _VERSION)  # delete, check
SetDataRequest = _request("SetDataRequest", _PATH, _DATA, _VERSION)
SetACLRequest = _request("SetACLRequest", _PATH, _ACL, _VERSION)

# -- watches

SetWatches = _request("SetWatches", Field("relative_zxid", Int64), *_PATHS)
SetWatches2 = _request(
    "SetWatches2",
    Field("relative_zxid", Int64),
    *_PATHS,
    Field("persistent_watches", Array(Text), nullable="0+"),
    Field("recursive_watches", Array(Text), nullable="0+"),
)
WatchesRequest = _request("WatchesRequest", _PATH, Field("type", Int32))  # add, check and remove watches
WatcherEvent = _response("WatcherEvent", Field("type", Int32), Field("state", Int32), _PATH)
ErrorResponse = _response("ErrorResponse", Field("error", Int32))
