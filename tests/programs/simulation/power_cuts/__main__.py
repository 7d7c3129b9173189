"""Run the power cuts of whole clusters: python -m tests.programs.simulation.power_cuts. See simulation.md."""

from __future__ import annotations

import sys

from tests.programs.simulation.mutants.power_cuts import BUGS
from tests.programs.simulation.power_cuts.history import outcome
from tests.programs.simulation.runs import fix_hash_seed
from tests.programs.simulation.seeded_histories import main

if __name__ == "__main__":
    fix_hash_seed()
    sys.exit(main(__package__, __doc__, outcome, BUGS))
