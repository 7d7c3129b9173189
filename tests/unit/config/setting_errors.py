"""Record the errors with which Apache Kafka rejects invalid settings.

python -m tests.unit.config.setting_errors [VERSION...]
"""

import json
import subprocess
import sys
from pathlib import Path

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from tests.support.waiting import DEADLINE_S

RECORDING = Path(__file__).with_suffix(".json")
TOPIC_SETTINGS = """
    delete.retention.ms=-5 delete.retention.ms=-05 retention.ms=-2 retention.ms=week retention.ms= retention.bytes=1.5
    segment.bytes=1 segment.bytes=99999999999 min.insync.replicas=0 min.cleanable.dirty.ratio=2
    min.cleanable.dirty.ratio=-0.5 min.cleanable.dirty.ratio=half preallocate=yes cleanup.policy=remove
    cleanup.policy=compact,remove compression.type=zip message.timestamp.type=now compression.gzip.level=10
    compression.lz4.level=18 leader.replication.throttled.replicas=a,b retention.sm=1 message.format.version=9.9
    min.compaction.lag.ms=9;max.compaction.lag.ms=5
"""
OTHER_SETTINGS = {
    "broker": """
        message.max.bytes=-1 log.retention.ms=week log.preallocate=yes log.cleanup.policy=remove
        log.message.timestamp.type=now auto.create.topics.enable=false num.io.threads=100 num.io.threads=0
    """,
    "group": "consumer.session.timeout.ms=soon consumer.session.timeout.ms=0 consumer.session.timeout.ms=9000 sesion=1",
}


def observe(address: str, has_groups: bool) -> dict[str, str]:
    """Return the error name and the message for each operation and setting."""
    admin, found = AdminClient({"bootstrap.servers": address, "log_level": 0}), {}
    admin.create_topics([NewTopic("orders", 1, 1)])["orders"].result()
    names = {"topic": "orders", "broker": str(min(admin.list_topics().brokers)), "group": "billing"}
    for kind, texts in {"create": TOPIC_SETTINGS, "topic": TOPIC_SETTINGS, **OTHER_SETTINGS}.items():
        for text in texts.split() if has_groups or kind != "group" else ():
            settings = dict(each.split("=") for each in text.split(";"))
            if kind == "create":
                futures = admin.create_topics([NewTopic("new", 1, 1, config=settings)], validate_only=True)
            else:
                entries = [
                    ConfigEntry(*each, incremental_operation=AlterConfigOpType.SET)
                    for each in settings.items()
                ]
                resource = ConfigResource(kind, names[kind], incremental_configs=entries)
                futures = admin.incremental_alter_configs([resource], validate_only=True)
            error = next(iter(futures.values())).exception(DEADLINE_S)
            found[f"{kind} {text}"] = (
                f"{error.args[0].name()}: {error.args[0].str()}" if error else "accepted"
            )
    return found


def main() -> None:
    recorded = json.loads(RECORDING.read_text()) if RECORDING.exists() else {}
    for version in sys.argv[1:] or [*recorded]:
        command = [sys.executable, "compat-tests/reference/run.py", "--version", *version.split()]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as kafka:
            try:
                recorded[version] = observe(kafka.stdout.readline().split()[-1], has_groups=version >= "4")
            finally:
                kafka.terminate()
        RECORDING.write_text(json.dumps(recorded, indent=1) + "\n")


if __name__ == "__main__":
    main()
