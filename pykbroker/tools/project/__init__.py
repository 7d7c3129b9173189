"""A project's folder of topics, schemas and sample records, and the plan that brings a cluster to what it declares.

kafka/topics.toml          a table for each topic (topics_file.py)
kafka/orders-value.avsc    the schema of a subject, and the files that it imports (schemas.py)
kafka/orders.jsonl         sample records, which only a test broker loads (pykbroker/testing/data/startup_data.py)
"""
