"""The broker registration in /brokers/ids/N: Kafka 3.9's JSON with some extra fields. Kafka counterpart: BrokerIdZNode."""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.base.machine.files import printable_path
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.image import BrokerImage, Endpoint
from pykbroker.core.cluster.stored_json import (
    MAX_ZXID,
    ZnodeJson,
    format_object,
    parse_decimal,
    parse_int,
    parse_string,
    quote,
)
from pykbroker.core.cluster.znodes import broker_path

FIRST_INCARNATION = 1  # The broker has never lost a record (log/directories/log_incarnation.py).
MAX_DAMAGE_BYTES = 500_000  # ZooKeeper limits a znode to 1 MiB.
MAX_OFFSET = 2**63 - 1
SECURITY_PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")


def format_broker(broker: BrokerImage, now_ms: int) -> bytes:
    """Encode a version 5 registration. The legacy host and port are those of the first PLAINTEXT endpoint."""
    protocols = format_object((each.listener, quote(each.protocol)) for each in broker.endpoints)
    uris = ",".join(quote(_uri(each)) for each in broker.endpoints)
    plain = next((each for each in broker.endpoints if each.protocol == "PLAINTEXT"), None)
    host, port = ("null", -1) if plain is None else (quote(plain.host), plain.port)
    rack = "" if broker.rack is None else f',"rack":{quote(broker.rack)}'

    # Kafka has none of these fields.
    first = f',"first_epoch":{broker.first_epoch}' if broker.first_epoch else ""
    life = f',"life":{broker.incarnation}' if broker.incarnation else ""
    min_isr = f',"min_isr":{broker.static_min_isr}' if broker.static_min_isr else ""
    batches = ',"shutdown_batches":true' if broker.accepts_shutdown_batches else ""
    repair = ',"repair_source":true' if broker.is_repair_source else ""
    acls = ',"escaped_acls":true' if broker.reads_escaped_acls else ""
    dirs = "".join(
        f',"{name}":[{",".join(quote(printable_path(path)) for path in paths)}]'
        for name, paths in (("log_dirs", broker.log_dirs), ("cordoned_log_dirs", broker.cordoned))
        if paths
    )
    levels = (
        ("transaction", broker.transaction_version),
        ("group", broker.group_version),
        ("streams", broker.streams_version),
        ("share", broker.share_version),
    )
    features = ",".join(
        f'"{name}.version":{{"min_version":0,"max_version":{level}}}' for name, level in levels if level
    )
    return (
        f'{{"features":{{{features}}},"listener_security_protocol_map":{protocols},"endpoints":[{uris}]{rack}{first}{life}{dirs}'
        f'{min_isr}{batches}{repair}{acls}{_format_damaged(broker.damaged)},"jmx_port":-1,'
        f'"port":{port},"host":{host},"version":5,"timestamp":"{now_ms}"}}'
    ).encode()


def _format_damaged(damaged: Mapping[TopicPartition, range]) -> str:
    """Encode the field `damaged`, with as many replicas as fit."""
    entries = []
    size = 0
    for (topic, index), offsets in damaged.items():
        entry = f"[{quote(topic)},{index},{offsets.start},{offsets.stop}]"
        size += len(entry) + 1
        if size > MAX_DAMAGE_BYTES:
            break
        entries.append(entry)
    return f',"damaged":[{",".join(entries)}]' if entries else ""


def _uri(endpoint: Endpoint) -> str:
    host = f"[{endpoint.host}]" if ":" in endpoint.host else endpoint.host
    return f"{endpoint.listener}://{host}:{endpoint.port}"


def parse_broker(broker_id: int, data: bytes | None, epoch: int) -> BrokerImage:
    """Decode a registration, or raise MalformedZnode."""
    path = broker_path(broker_id)
    with ZnodeJson(path, data) as value:
        protocols = value.get("listener_security_protocol_map", {})
        endpoints = tuple(_endpoint(uri, protocols) for uri in value.get("endpoints", ()))
        if not endpoints:  # Version 1 predates listeners.
            endpoints = (
                _checked_endpoint("PLAINTEXT", parse_string(value["host"]), value["port"], "PLAINTEXT"),
            )
        rack = value.get("rack")
        features = value.get("features", {})
        transaction, group, streams, share = (
            parse_int(features.get(f"{name}.version", {}).get("max_version", 0))
            for name in ("transaction", "group", "streams", "share")
        )
        # Zxids restart lower after the metadata was lost or restored. This registration then counts as the first.
        first = min(parse_int(value.get("first_epoch", 0), maximum=MAX_ZXID), epoch)
        damaged = {}
        for topic, index, start, stop in value.get("damaged", ()):
            offsets = range(parse_int(start, maximum=MAX_OFFSET), parse_int(stop, maximum=MAX_OFFSET))
            damaged[parse_string(topic), parse_int(index)] = offsets
        return BrokerImage(
            broker_id,
            epoch,
            endpoints,
            None if rack is None else parse_string(rack),
            transaction,
            first,
            parse_int(value.get("life", 0)),
            group,
            streams,
            share,
            tuple(map(parse_string, value.get("log_dirs", ()))),
            tuple(map(parse_string, value.get("cordoned_log_dirs", ()))),
            parse_int(value.get("min_isr", 0)),
            damaged,
            value.get("shutdown_batches") is True,
            value.get("repair_source") is True,
            value.get("escaped_acls") is True,
        )


def _endpoint(uri: str, protocols: Mapping[str, str]) -> Endpoint:
    listener, _, address = uri.partition("://")
    host, _, port = address.rpartition(":")
    return _checked_endpoint(
        listener,
        host.removeprefix("[").removesuffix("]"),
        parse_decimal(port),
        protocols.get(listener, listener),
    )


def _checked_endpoint(listener: str, host: str, port: int, protocol: str) -> Endpoint:
    """Return the endpoint, or raise ValueError if it is unusable."""
    if not host or not listener:
        raise ValueError("an endpoint must be LISTENER://HOST:PORT")
    if protocol not in SECURITY_PROTOCOLS:
        raise ValueError(f"{protocol!r} is not a security protocol")
    return Endpoint(listener, host, parse_int(port, 1, 65535), protocol)
