"""The pytest options that select an emulated release."""

import pytest

pytest_plugins = ["pytester"]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("version", ["3.9", '"7.9.0"'])
def test_marker_overrides_the_ini_option(pytester: pytest.Pytester, version: str) -> None:
    pytester.makeini(f"[pytest]\nkafka_emulate = {version}")
    pytester.makepyfile(
        """
        import pytest

        SETTING = {"message.downconversion.enable": True}  # Kafka 4.0 removed it

        def test_ini(kafka_broker):
            kafka_broker.create_topic("t", config=SETTING)
            with pytest.raises(Exception, match="Unknown topic config name: max.decompressed"):
                kafka_broker.create_topic("u", config={"max.decompressed.message.bytes": 1000})

        @pytest.mark.kafka(emulate="4.0")
        def test_marker(kafka_broker):
            with pytest.raises(Exception, match="Unknown topic config name: message.downconversion"):
                kafka_broker.create_topic("t", config=SETTING)
        """
    )
    pytester.runpytest_subprocess("-p", "no:cacheprovider").assert_outcomes(passed=2)
