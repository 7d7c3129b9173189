"""Run Apache Kafka on free loopback ports and print its address. Ctrl-C or SIGTERM stops it and deletes its data.

With --observable, it also prints the --listener and --credentials options for the conformance suite.
"""

from __future__ import annotations

import argparse
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from pykbroker_conformance.reference.cluster import KafkaCluster
from pykbroker_conformance.reference.kafka import NEWEST, RELEASES, VERSIONS, ApacheKafka, launcher
from pykbroker_conformance.reference.observable import CREDENTIALS


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--version", choices=RELEASES, default=NEWEST)
    parser.add_argument("--kraft", action="store_true", help="KRaft mode for a release before 4.0")
    parser.add_argument(
        "--set", action="append", default=[], metavar="KEY=VALUE", help="set a broker setting"
    )
    parser.add_argument(
        "--fast", action="store_true", help="use a 1 GB heap and the full JIT compiler, for benchmarks"
    )
    parser.add_argument("--nodes", type=int, default=1, help="number of brokers")
    parser.add_argument("--observable", action="store_true", help="use the settings of observable.properties")
    arguments = parser.parse_args()
    if arguments.nodes > 1 and arguments.fast:
        parser.error("--fast works only with a single node")
    if arguments.nodes > 1 and (arguments.kraft or arguments.version not in VERSIONS):
        parser.error(f"--nodes works with {', '.join(VERSIONS)} and without --kraft")
    settings = dict(item.split("=", 1) for item in arguments.set)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    work_dir = Path(tempfile.mkdtemp(prefix="kafka-"))
    broker: ApacheKafka | KafkaCluster
    if arguments.nodes > 1:
        broker = KafkaCluster(work_dir, arguments.version, settings, arguments.observable, arguments.nodes)
    else:
        broker = launcher(arguments.version, arguments.kraft)(
            work_dir, settings, arguments.fast, arguments.observable
        )
    try:
        broker.start()
        print(broker.bootstrap, flush=True)
        if arguments.observable:
            for name, address in broker.listeners.items():
                print(f"--listener {name}={address}", flush=True)
            print(f"--credentials {CREDENTIALS}", flush=True)
        signal.pause()
    except KeyboardInterrupt:
        pass
    finally:
        broker.close()
        shutil.rmtree(work_dir, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
