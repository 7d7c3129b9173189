"""Who may do what, asked API by API and held against Apache Kafka's own answers: see matrix.py."""
