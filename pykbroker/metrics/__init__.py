"""The metrics port: Prometheus metrics and health probes. The code here observes the broker and changes nothing in it.

Begin with families.py for the metrics, and with health.py for the probes. endpoint.py serves both.
"""
