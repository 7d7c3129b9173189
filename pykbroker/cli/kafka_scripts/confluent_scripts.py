"""Confluent's console producers and consumers, which are Kafka's with another default --line-reader or --formatter."""

from __future__ import annotations

from copy import copy

from pykbroker.cli.common.command_tree import Command
from pykbroker.cli.kafka_scripts.kafka_console_consumer import kafka_console_consumer
from pykbroker.cli.kafka_scripts.kafka_console_producer import kafka_console_producer

TITLES = {"avro": "Avro", "json-schema": "JSON Schema", "protobuf": "Protobuf"}
EXAMPLE_SCHEMAS = {"avro": "order.avsc", "json-schema": "order.json", "protobuf": "order.proto"}


def console_producer(schema_format: str) -> Command:
    command = copy(kafka_console_producer)
    command.name = f"kafka-{schema_format}-console-producer"
    command.help = f"Write JSON lines as {TITLES[schema_format]} records."
    command.examples = [
        f"pykbroker {command.name} --topic orders --property value.schema.file={EXAMPLE_SCHEMAS[schema_format]}"
    ]
    command.context_settings = {"default_map": {"line_reader": java_class(schema_format, "Reader")}}
    return command


def console_consumer(schema_format: str) -> Command:
    command = copy(kafka_console_consumer)
    command.name = f"kafka-{schema_format}-console-consumer"
    command.help = f"Print {TITLES[schema_format]} records as JSON lines."
    command.examples = [f"pykbroker {command.name} --topic orders --from-beginning"]
    command.context_settings = {"default_map": {"formatter": java_class(schema_format, "Formatter")}}
    return command


def java_class(schema_format: str, role: str) -> str:
    return f"{schema_format.title().replace('-', '')}Message{role}"
