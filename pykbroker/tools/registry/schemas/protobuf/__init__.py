"""Protobuf schemas, stored and compared as Confluent Schema Registry does.

    .proto text --parser-----------+                 +--printer--------> stored text
                                   +--> elements ----+--normalizer-----> text for normalize=true
    descriptor ---from_descriptor--+                 +--to_descriptor--> descriptor for clients and for records

The registry works on the syntax tree (`elements`) and not on descriptors, for two reasons. The stored text keeps details
that a descriptor loses, such as the grouping of `reserved` statements and the spelling of options. And Confluent accepts
files that `protoc` rejects, such as one whose import is missing but is used only for options.

The stored text equals Confluent's, except where Confluent's text would change the meaning of the schema. `equivalents`
lets such a schema keep the ID that it already has.
"""
