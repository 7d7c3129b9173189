"""A poller for connections whose turns the test gives."""

from pykbroker.base.machine.poller import PlainPoller


class ManualPoller(PlainPoller):
    """Counts the requests for another turn."""

    rescheduled = 0

    def reschedule(self, fd):
        self.rescheduled += 1
