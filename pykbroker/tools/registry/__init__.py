"""A schema registry: producers get an ID for a schema, and consumers get the schema for an ID.

    registry.py    starts and stops the components      http/          the REST API
    names.py       subjects and contexts                errors.py    error responses
    fields.py      JSON fields with Jackson's coercion  contracts.py   metadata, rule sets and configs
    records.py      the records of the schemas topic     subjects.py    the state in memory
    decisions/     what a write request appends         schemas/       parsing and compatibility
    topic.py       creates the topic                    store_reader.py   reads it
    store_writer.py     writes it, with fencing              election.py    elects the registry that writes
    values/        encodes and decodes records with their schemas, for the command line and tests
    registry_process.py   runs a registry as the child process of a broker

The registry is an ordinary client of its cluster. It has the REST API and the record format of Confluent Schema Registry,
so Confluent's registry and Karapace can run alongside it, before it or after it.
"""
