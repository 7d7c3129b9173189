"""Run random changes of the voters: python -m tests.programs.simulation.voters --seeds 1-1000. See simulation.md."""

from __future__ import annotations

import sys

from tests.programs.simulation.runs import fix_hash_seed
from tests.programs.simulation.seeded_histories import main
from tests.programs.simulation.voters.history import outcome

if __name__ == "__main__":
    fix_hash_seed()
    sys.exit(main(__package__, __doc__, outcome))
