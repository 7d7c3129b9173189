"""The APIs of an emulated Kafka release (`pykbroker.emulate`).

Begin with emulated_versions.py, which restricts the API table to that release. single_voter.py adds the KRaft APIs that only
an emulating broker offers.
"""
