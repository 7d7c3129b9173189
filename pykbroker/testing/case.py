"""A broker for test cases of unittest and of frameworks that build on it, such as Django."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, ClassVar
from unittest import TestCase

from pykbroker.testing.broker import Broker
from pykbroker.testing.mistakes import report_nothing_checked

if TYPE_CHECKING:
    Base = TestCase
else:
    Base = object


class KafkaMixin(Base):
    """A mixin for `unittest.TestCase` that provides a broker. List it before `TestCase` in the base classes.

    Attributes:
        kafka_broker: A `Broker` that all tests of the class share. It is cleared before each test, except for
            what `setUpClass` or Django's `setUpTestData` has set up.
        kafka_settings: Override this class attribute to set broker settings.
    """

    kafka_settings: ClassVar[Mapping[str, object]] = {}
    kafka_broker: ClassVar[Broker]

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        order = cls.__mro__
        if TestCase in order and order.index(TestCase) < order.index(KafkaMixin):
            raise TypeError(f"KafkaMixin must come first: class {cls.__name__}(KafkaMixin, TestCase)")

    @classmethod
    def setUpClass(cls) -> None:
        cls.kafka_broker = Broker(cls.kafka_settings)
        cls.addClassCleanup(cls.kafka_broker.stop)
        cls.kafka_broker.harness.begin_fixture(f"the class setup of {cls.__name__}")
        super().setUpClass()

    def setUp(self) -> None:
        """Clear the broker. If you override `setUp` or `setUpClass`, call the inherited method."""
        if not hasattr(self, "kafka_broker"):
            raise TypeError(f"setUpClass of {type(self).__name__} must call super().setUpClass()")
        harness = self.kafka_broker.harness
        if not harness.is_testing:  # Otherwise the pytest plugin has reset the broker, before a fixture.
            harness.end_setups()
            self.enterContext(harness.testing(self.id()))
        harness.hand_over()
        self.addCleanup(harness.issue_warnings, None)
        self.addCleanup(self.kafka_broker.warn_of_mistakes, report_nothing_checked)
        super().setUp()

    def doCleanups(self) -> None:
        """Discard the checks of a test that was skipped or has failed, and so may not have reached its faults.

        :meta private:
        """
        outcome = getattr(self, "_outcome", None)
        has_ended_early = outcome is not None and (not outcome.success or outcome.expectedFailure)
        if has_ended_early and hasattr(self, "kafka_broker"):
            self.kafka_broker.discard_checks()
        return super().doCleanups()
