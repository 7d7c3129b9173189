"""Generate pytest suites, and check the reset between their tests against the reference model.

    python -m tests.programs.fixture_suites --suites 5000 --seed 1

Each suite runs in its drawn order, and its last test also runs alone. The program prints the smallest suite for each kind
of finding, and exits with 1 if there is any.
"""

from __future__ import annotations

import argparse
import gc
import random
import sys
from collections import Counter

from hypothesis import HealthCheck, Phase, given, seed, settings

from tests.programs.fixture_suites.run import Finding, Run
from tests.programs.fixture_suites.source import files_of
from tests.programs.fixture_suites.suites import Suite, suites


class Campaign:
    """The results of the suites that have run. `smallest` has an example for each kind of finding."""

    def __init__(self) -> None:
        self.seen: set[Suite] = set()
        self.counts: Counter[str] = Counter()
        self.causes: Counter[str] = Counter()
        self.smallest: dict[str, tuple[Suite, Finding]] = {}
        self.compared = self.explained = 0

    def check(self, suite: Suite) -> None:
        self.seen.add(suite)
        for variant in (suite, suite._replace(tests=suite.tests[-1:])):
            run = Run(variant)
            run.execute()
            self.causes.update(run.causes or ["no reason to differ"])
            self.compared += run.compared
            self.explained += run.explained
            for kind, finding in {each.kind: each for each in reversed(run.findings)}.items():
                self.counts[kind] += 1
                if kind not in self.smallest or len(repr(variant)) < len(repr(self.smallest[kind][0])):
                    self.smallest[kind] = variant, finding

    def print(self) -> None:
        for kind, (suite, finding) in self.smallest.items():
            print(f"=== {kind}\n{finding.text}\n--- the order of the tests, and the bodies")
            print(*(each.code for each in (*suite.tests, *suite.fixtures)), *suite.class_code, sep="\n")
            for name, text in files_of(suite).items():
                print(f"--- {name}\n{text}")
        for cause, count in self.causes.most_common():
            print(f"{count} runs had {cause}")
        for kind, count in self.counts.most_common():
            print(f"FAILED: {count} runs with {kind}")
        print(
            f"{len(self.seen)} suites, {self.compared} tests compared, {self.explained} differed with an explanation,"
            f" {self.counts.total()} findings"
        )


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--suites", type=int, default=200, help="the number of distinct suites")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    campaign = Campaign()

    @seed(options.seed)
    @settings(
        max_examples=3 * options.suites,  # Consecutive draws are often equal or similar.
        database=None,
        deadline=None,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    @given(suites())
    def draw(suite: Suite) -> None:
        drawn[suite] = None

    drawn: dict[Suite, None] = {}
    draw()
    gc.freeze()
    for suite in random.Random(options.seed).sample([*drawn], min(options.suites, len(drawn))):
        campaign.check(suite)
    campaign.print()
    return 1 if campaign.counts else 0


if __name__ == "__main__":
    sys.exit(main())
