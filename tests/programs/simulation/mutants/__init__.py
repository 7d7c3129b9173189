"""The mutants for `python -m tests.programs.simulation --mutants`: plausible bugs that the simulation should detect.

Each module covers one part of the broker. A mutant is applied to a copy of the source, so the product contains
no hooks for it. The mutants in power_cuts.py are for the histories of that name.
"""

from __future__ import annotations

from tests.programs.simulation.mutants import (
    durability,
    elections,
    groups,
    log,
    metadata_store,
    producers,
    replication,
    transactions,
)

BUGS = (
    *replication.BUGS,
    *elections.BUGS,
    *log.BUGS,
    *durability.BUGS,
    *producers.BUGS,
    *transactions.BUGS,
    *groups.BUGS,
    *metadata_store.BUGS,
)
