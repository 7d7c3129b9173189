"""The broker's metrics, under the names that existing dashboards use: those of kafka_exporter and of the JMX exporter.

docs/broker/metrics.md lists them. A metric with a counterpart in Kafka has the same meaning here.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.installation.version import installed_version
from pykbroker.metrics.exposition import Family, Sample, counter, gauge, labels
from pykbroker.metrics.snapshot import LogBounds, MetricsSnapshot, OffsetsRow, PartitionRow
from zk.data import KeeperState

if TYPE_CHECKING:
    from pykbroker.api.services import Services
    from pykbroker.base.processes.process_stats import GcTimer, ProcessStats
    from pykbroker.core.cluster.image import PartitionImage
    from pykbroker.metrics.changes import PartitionChanges
    from pykbroker.metrics.clients import PushedSamples
    from pykbroker.metrics.traffic import Traffic
    from pykbroker.server.net.listener import Listener
    from pykbroker.server.partitions.partition import Partition

QUANTILES = (0.5, 0.75, 0.95, 0.98, 0.99, 0.999)
RUNNING = 3  # Kafka's BrokerState.RUNNING.
NS_PER_S = 1e9
GROUP_STATES = "Stable", "PreparingRebalance", "CompletingRebalance", "Empty", "Dead"
FROM_METADATA = re.compile(
    r"kafka_brokers|kafka_broker_info"
    r"|kafka_topic_partition_(leader|leader_is_preferred|in_sync_replica|under_replicated_partition)"
    r"|kafka_(server_replicamanager|cluster_partition)_(underreplicated|underminisr|atminisr).*"
    r"|kafka_controller_kafkacontroller_(offlinepartitions|preferredreplicaimbalance)count"
)
"""The metrics that a broker omits while it has lost the metadata store, because it no longer knows their values."""


class ProcessSample(NamedTuple):
    """Statistics of the process. `idle` is the fraction of time that the event loop was idle."""

    figures: ProcessStats
    collector: GcTimer
    idle: float


# --- kafka_exporter's metrics


def cluster_metrics(broker: Services) -> Iterator[Family]:
    brokers = broker.metadata.image.brokers.values()
    yield gauge(
        "pykbroker_metadata_store_connected",
        "1 while the broker is connected to the metadata store, otherwise 0.",
        int(broker.store.state is KeeperState.SYNC_CONNECTED),
    )
    yield gauge(
        "kafka_brokers",
        "Number of brokers in the cluster. Every broker reports the same value.",
        len(brokers),
    )
    addresses = ((each.id, each.endpoints[0] if each.endpoints else None) for each in brokers)
    yield gauge(
        "kafka_broker_info",
        "Always 1, labelled with each broker's ID and the address of its first listener.",
        [
            (labels(id=each, address=f"{endpoint.host}:{endpoint.port}" if endpoint else ""), 1)
            for each, endpoint in addresses
        ],
    )


def partition_metrics(survey: MetricsSnapshot) -> Iterator[Family]:
    topics = ((row.labels, row.partitions) for row in survey.topics)
    yield gauge("kafka_topic_partitions", "Partition count of the topic.", topics)

    def led(name: str, help: str, value: Callable[[PartitionImage], float]) -> Family:
        samples = ((row.labels, value(row.image)) for row in survey.led)
        return gauge(f"kafka_topic_partition_{name}", help, samples)

    def offset(name: str, help: str, value: Callable[[Partition], float]) -> Family:
        samples = ((row.labels, value(row.replica)) for row in survey.led if row.replica is not None)
        return gauge(f"kafka_topic_partition_{name}", help, samples)

    yield offset("current_offset", "High watermark of the partition.", lambda held: held.high_watermark)
    yield offset("oldest_offset", "Log start offset of the partition.", lambda held: held.log_start_offset)
    yield led("leader", "Broker ID of the partition's leader, or -1.", lambda image: image.leader)
    yield led("replicas", "Number of assigned replicas.", lambda image: len(image.replicas))
    yield led("in_sync_replica", "Number of replicas in the ISR.", lambda image: len(image.isr))
    yield led(
        "leader_is_preferred",
        "1 if the preferred replica is the leader, otherwise 0.",
        lambda image: int(image.replicas[:1] == (image.leader,)),
    )
    yield led(
        "under_replicated_partition",
        "1 if an assigned replica is not in the ISR, otherwise 0.",
        lambda image: int(len(image.isr) < len(image.replicas)),
    )


def group_metrics(survey: MetricsSnapshot) -> Iterator[Family]:
    """Yield the metrics of the groups that this broker coordinates."""
    yield gauge(
        "kafka_consumergroup_members",
        "Number of members in the group.",
        ((row.labels, row.members) for row in survey.groups),
    )
    yield gauge(
        "kafka_consumergroup_current_offset",
        "The group's committed offset for the partition.",
        by_partition((row, row.committed.items()) for row in survey.offsets),
    )
    yield gauge(
        "kafka_consumergroup_lag",
        "The partition's high watermark minus the group's committed offset.",
        by_partition((row, lags(row, survey.bounds).items()) for row in survey.offsets),
    )
    yield gauge(
        "kafka_consumergroup_current_offset_sum",
        "Sum of the group's committed offsets over the topic's partitions.",
        ((row.labels, sum(row.committed.values())) for row in survey.offsets if row.committed),
    )
    yield gauge(
        "kafka_consumergroup_lag_sum",
        "Sum of the group's lag over the topic's partitions that have a committed offset.",
        lag_sums(survey),
    )
    yield gauge(
        "pykbroker_consumergroup_uncommitted_partition_records",
        "Number of records in a partition of the group's topics for which it has no committed offset.",
        by_partition((row, uncommitted_records(row, survey.bounds).items()) for row in survey.offsets),
    )


def by_partition(rows: Iterable[tuple[OffsetsRow, Iterable[tuple[int, int]]]]) -> Iterator[Sample]:
    for row, values in rows:
        prefix = row.labels[:-1]
        for index, value in values:
            yield f'{prefix},partition="{index}"}}', value


def lags(row: OffsetsRow, bounds: LogBounds) -> dict[int, int]:
    """Return the lag of each partition whose offsets are known. A commit can be newer than those, so 0 is the minimum."""
    ends = bounds.high_watermarks[row.topic]
    return {
        index: max(ends[index] - position - row.done.get(index, 0), 0)
        for index, position in row.committed.items()
        if index in ends
    }


def uncommitted_records(row: OffsetsRow, bounds: LogBounds) -> dict[int, int]:
    """Return the number of records in each partition without a commit whose offsets are known."""
    starts = bounds.starts[row.topic]
    ends = bounds.high_watermarks[row.topic]
    known = [index for index in row.uncommitted if index in starts and index in ends]
    return {index: max(ends[index] - starts[index], 0) for index in known}


def lag_sums(survey: MetricsSnapshot) -> Iterator[Sample]:
    """Yield the sums whose parts are all known. Any other would fall although nothing was consumed."""
    for row in survey.offsets:
        known = lags(row, survey.bounds)
        if row.committed and len(known) == len(row.committed):
            yield row.labels, sum(known.values())


# --- the JMX exporter's metrics


def controller_metrics(
    broker: Services, survey: MetricsSnapshot, changes: PartitionChanges
) -> Iterator[Family]:
    """Yield the controller's metrics. The gauges are 0 on every other broker."""
    image = broker.metadata.image
    is_controller = broker.controller_id == broker.id

    def family(name: str, help: str, value: int) -> Family:
        return gauge(f"kafka_controller_kafkacontroller_{name}", help, value if is_controller else 0)

    yield family("activecontrollercount", "1 if this broker is the active controller, otherwise 0.", 1)
    yield family("offlinepartitionscount", "Number of partitions without a leader.", survey.counts.offline)
    yield family("globaltopiccount", "Number of topics in the cluster.", len(image.topics))
    yield family("globalpartitioncount", "Number of partitions in the cluster.", survey.counts.partitions)
    yield family(
        "preferredreplicaimbalancecount",
        "Number of partitions whose leader is not the preferred replica.",
        survey.counts.imbalanced,
    )
    yield counter(
        "kafka_controller_controllerstats_uncleanleaderelections_total",
        "Unclean leader elections by this controller. Each may have lost records.",
        changes.unclean_elections,
    )


def replica_metrics(survey: MetricsSnapshot, changes: PartitionChanges) -> Iterator[Family]:
    counts = survey.counts

    def family(name: str, help: str, value: int) -> Family:
        return gauge(f"kafka_server_replicamanager_{name}", help, value)

    yield gauge("kafka_server_kafkaserver_brokerstate", "State of the broker; 3 means running.", RUNNING)
    yield family("leadercount", "Number of partitions that this broker leads.", counts.leaders)
    yield family("partitioncount", "Number of replicas assigned to this broker.", counts.replicas)
    yield family("offlinereplicacount", "Number of replicas whose log cannot be opened.", counts.failed)
    led = "Number of partitions that this broker leads whose ISR"
    yield family("underreplicatedpartitions", f"{led} lacks a replica.", counts.under_replicated)
    yield family("underminisrpartitioncount", f"{led} is below min.insync.replicas.", counts.under_min_isr)
    yield family("atminisrpartitioncount", f"{led} is exactly at min.insync.replicas.", counts.at_min_isr)

    for change, count in (("shrinks", changes.isr_shrinks), ("expands", changes.isr_expands)):
        name = f"kafka_server_replicamanager_isr{change}_total"
        yield counter(name, f"ISR {change} of the partitions that this broker leads.", count)
    yield gauge(
        "kafka_log_logmanager_offlinelogdirectorycount",
        "Number of log directories that cannot be written.",
        len(counts.failed_directories),
    )

    def each(name: str, help: str, value: Callable[[PartitionRow], int]) -> Family:
        samples = ((row.labels, value(row)) for row in survey.hosted)
        return gauge(f"kafka_cluster_partition_{name}", help, samples)

    yield each("replicascount", "Number of assigned replicas.", lambda row: len(row.image.replicas))
    yield each("underminisr", "1 if the ISR is below min.insync.replicas.", lambda row: int(row.spare < 0))
    yield each("atminisr", "1 if the ISR is exactly at min.insync.replicas.", lambda row: int(row.spare == 0))
    sizes = ((row.labels, row.replica.log.size_bytes) for row in survey.hosted if row.replica is not None)
    yield gauge("kafka_log_log_size", "Size of the partition's log on this broker, in bytes.", sizes)
    logs = ((row.labels, row.replica.log) for row in survey.hosted if row.replica is not None)
    yield gauge(
        "pykbroker_log_quarantine_bytes",
        "Size of the partition's .cut files on this broker, in bytes, if it has any.",
        ((labels, sum(each.size for each in log.quarantine)) for labels, log in logs if log.quarantine),
    )
    damaged = []
    for row in survey.hosted:
        if row.replica is not None and (offsets := row.replica.log.damage.offsets):
            names = labels(
                topic=row.replica.topic,
                partition=row.replica.index,
                first_offset=offsets.start,
                last_offset=offsets.stop - 1,
            )
            damaged.append((names, 1))
    yield gauge(
        "pykbroker_log_damaged", "1 for each replica on this broker that is marked as damaged.", damaged
    )


def repair_metrics(broker: Services) -> Iterator[Family]:
    damaged = broker.replicas.damaged
    yield counter(
        "pykbroker_log_repairs_total", "Damaged replicas that this broker has repaired.", damaged.repair_count
    )
    yield gauge(
        "pykbroker_log_repair_finished_timestamp_seconds",
        "When this broker last repaired a replica since its startup, or 0.",
        damaged.last_repair_ms // 1000,
    )
    yield gauge(
        "pykbroker_log_scan_finished_timestamp_seconds",
        "When the background scan last finished a pass over this broker's replicated logs, or 0.",
        damaged.last_scan_ms // 1000,
    )


def topic_metrics(traffic: Traffic) -> Iterator[Family]:
    """Yield the traffic counters. Each has an unlabelled total, followed by one sample per topic."""
    topics = list(traffic.topics.values())
    names = [labels(topic=each.name) for each in topics]

    def family(name: str, help: str, field: str) -> Family:
        values = [getattr(each, field) for each in topics]
        total = sum(values) + getattr(traffic.deleted, field)
        return counter(
            f"kafka_server_brokertopicmetrics_{name}_total",
            help,
            [("", total), *zip(names, values, strict=True)],
        )

    yield family("messagesin", "Records appended by producers.", "messages_in")
    yield family("bytesin", "Bytes of record batches appended by producers.", "bytes_in")
    yield family("bytesout", "Bytes of record batches sent to consumers.", "bytes_out")
    yield family("totalproducerequests", "Produce requests, counted per partition.", "produces")
    yield family(
        "failedproducerequests", "Failed produce requests, counted per partition.", "failed_produces"
    )
    yield family("totalfetchrequests", "Fetch requests, counted per partition of the response.", "fetches")
    yield family("failedfetchrequests", "Failed partition reads for fetch requests.", "failed_fetches")
    yield counter(
        "kafka_server_brokertopicmetrics_replicationbytesin_total",
        "Bytes of record batches that this broker replicated from leaders.",
        traffic.replicated_in,
    )
    yield counter(
        "kafka_server_brokertopicmetrics_replicationbytesout_total",
        "Bytes of record batches that this broker sent to followers.",
        traffic.replicated_out,
    )


def request_metrics(traffic: Traffic) -> Iterator[Family]:
    known = traffic.requests().items()
    yield counter(
        "kafka_network_requestmetrics_requests_total",
        "Requests handled, by request type.",
        [(labels(request=name), times.count) for name, times in known],
    )
    yield gauge(
        "kafka_network_requestmetrics_totaltimems",
        "Time from request to response in milliseconds, over the last 1,000 requests of each type.",
        (
            (labels(request=name, quantile=quantile), ms)
            for name, times in known
            for quantile, ms in times.quantiles_ms(QUANTILES)
        ),
    )


def connection_metrics(listeners: Iterable[Listener]) -> Iterator[Family]:
    yield gauge(
        "kafka_server_socket_server_metrics_connection_count",
        "Number of open connections on the listener.",
        [(labels(listener=each.name), len(each.connections)) for each in listeners],
    )


def coordinator_metrics(survey: MetricsSnapshot) -> Iterator[Family]:
    name = "kafka_coordinator_group_groupmetadatamanager_numgroups"
    yield gauge(name, "Number of groups that this broker coordinates.", len(survey.groups))
    for state in GROUP_STATES:
        yield gauge(name + state.lower(), f"Number of groups in state {state}.", survey.states.get(state, 0))
    yield gauge(
        "pykbroker_metrics_offsets_left_out",
        "Number of committed offsets omitted from this scrape because there are too many.",
        survey.omitted,
    )


def client_metrics(clients: PushedSamples, left_out: int) -> Iterator[Family]:
    """Yield the metrics that clients have pushed, under names that begin with kafka_client_."""
    yield gauge("kafka_client_info", "Always 1, for each client that pushes metrics.", clients.infos)
    for name, samples in sorted(clients.samples.items()):
        yield Family(name, "untyped", "A metric pushed by clients (KIP-714).", samples)
    yield counter(
        "pykbroker_metrics_of_clients_left_out_total",
        "Values pushed by clients that were dropped because a storage limit was reached.",
        left_out,
    )


def process_metrics(process: ProcessSample) -> Iterator[Family]:
    """Yield the process metrics.

    Dashboards query the JVM's memory, threads and garbage collector, so those names are used.
    """
    figures, collector, idle = process
    version = labels(version=installed_version())
    yield gauge("pykbroker_build_info", "Always 1, labelled with the node's version.", [(version, 1)])
    idle_help = "Fraction of time that the broker's event loop was idle, from 0 to 1."
    yield gauge("kafka_network_socketserver_networkprocessoravgidle_percent", idle_help, idle)
    yield gauge("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", idle_help, idle)
    yield counter("process_cpu_seconds_total", "CPU time used by the process, in seconds.", figures.cpu_s)
    yield gauge("process_max_fds", "Limit on open files and connections.", figures.max_files)
    yield gauge("jvm_threads_current", "Number of threads in the process.", figures.threads)
    gc = '{gc="python"}'
    yield Family(
        "jvm_gc_collection_seconds",
        "summary",
        "Count and duration in seconds of Python's garbage collections.",
        [(f"_count{gc}", collector.runs), (f"_sum{gc}", collector.ns / NS_PER_S)],
    )
    known = {
        "process_open_fds": ("Number of open files and connections.", figures.open_files, ""),
        "process_resident_memory_bytes": ("Resident memory, in bytes.", figures.memory_bytes, ""),
        "jvm_memory_used_bytes": ("Resident memory, in bytes.", figures.memory_bytes, '{area="heap"}'),
        "kafka_server_kafkaserver_linux_disk_read_bytes": ("Bytes read from disk.", figures.disk_read, ""),
        "kafka_server_kafkaserver_linux_disk_write_bytes": (
            "Bytes written to disk.",
            figures.disk_written,
            "",
        ),
    }
    for name, (help, value, rest) in known.items():
        if value is not None:
            yield gauge(name, help, [(rest, value)])
