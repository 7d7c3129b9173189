"""The lines about earlier resets in the report of a failed test."""

from pykbroker.testing.client_isolation.reset_report import ResetReport


def test_only_the_last_resets_are_listed() -> None:
    report = ResetReport()
    for number in range(10):
        report.add_other_losses(["ACLs"], f"test_{number}")
    report.skip_reset()
    assert report.lines(used=()) == [f"the reset before test_{number} removed ACLs" for number in (7, 8, 9)]
