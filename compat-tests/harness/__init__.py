"""Broker processes and a raw socket client, shared by the conformance suite, the tests and the benchmarks."""
