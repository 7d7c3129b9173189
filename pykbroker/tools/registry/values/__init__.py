"""Convert the keys and values of records between JSON and Confluent's wire format, for commands and tests.

    serde.py          the entry points, for all three schema types
    framing.py        the schema ID in front of the data         client.py         the client of a registry
    exact_json.py     JSON that keeps every digit                schema_files.py   schemas that span several files
    avro_reader.py      decodes Avro                               avro_writer.py    encodes Avro
    avro_shapes.py    the JSON form of each Avro type            protobuf_data.py  decodes and encodes Protobuf

Encoding is exact: a value is stored as it was typed, or it is rejected. The one exception is a number with a fraction or an
exponent in a float or double field, which is rounded to the nearest value of that type.
"""
