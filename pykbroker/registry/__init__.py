"""A schema registry: who writes records finds a number for his schema here, and who reads them the schema for the number.

    names.py       subjects and their contexts         refusals.py   what clients are refused, by Confluent's numbers
    stored.py      records of the topic _schemas       subjects.py   what they say together, which `apply` alone changes
    deciding/      what a request writes and answers   schemas/      what a schema means, and which reads whose data
    topic.py       makes the topic, if there is none   following.py  reads it
    writing.py     writes it, and why no id is given twice
    election.py    which registry of a cluster writes  http/         how clients ask
    registry.py    all of them together

A registry is a client of its cluster like any other, and no broker knows of it. It speaks Confluent's HTTP interface and
keeps Confluent's records, so that theirs and Karapace can stand beside it, before it and after it.
"""
