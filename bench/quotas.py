"""What quotas cost a client that stays within them: one broker takes one-record Produce requests with and without, in turns.

python bench/quotas.py
python bench/quotas.py --key request_percentage      the quota for which the broker measures its own time
"""

from __future__ import annotations

import argparse
from contextlib import closing

from attacks import Client
from peers import Target
from small_requests import many_connections, pipelined, produce_one
from table import Results, Row, render

from pykbroker_conformance.harness.process import PykbrokerProcess
from wire.messages.alter_client_quotas import EntityData, OpData, RequestEntryData

REQUESTS = 10_000
NEVER_REACHED = 1e12
WAYS = {"64 in flight": pipelined, "50 connections": many_connections}
ROWS = [Row(way, "cpu_us", f"Produce of one, {way}: broker CPU us", False, 1) for way in WAYS]


def set_quota(client: Client, key: str, is_on: bool) -> None:
    """On all users."""
    change = OpData(key=key, value=NEVER_REACHED, remove=not is_on)
    entry = RequestEntryData(entity=[EntityData(entity_type="user", entity_name=None)], ops=[change])
    (answer,) = client.ask("AlterClientQuotas", 1, entries=[entry]).entries
    assert not answer.error_code, answer


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--key", default="producer_byte_rate")
    parser.add_argument("--rounds", type=int, default=15)
    arguments = parser.parse_args()
    results = Results(["with", "without"])
    with PykbrokerProcess() as broker, closing(Client(broker.bootstrap)) as client:
        target = Target("pykbroker", broker.bootstrap, broker, (broker.pid,))
        for _ in range(arguments.rounds):
            for way, how in WAYS.items():
                for name in results.brokers:
                    set_quota(client, arguments.key, name == "with")
                    results.add(way, name, produce_one(target, REQUESTS, how))
    print(render(results, ROWS))


if __name__ == "__main__":
    main()
