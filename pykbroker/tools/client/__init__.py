"""A blocking Kafka client for the commands, the web console and `tap`. Kafka counterpart: AdminClient.

Begin with cluster.py. These are the main modules:

connection       one connection to a broker: TLS, SASL and timeouts
cluster          request routing to any broker, a leader, the controller or a coordinator, over `broker_connections`
retries          the rule by which every request is repeated; `request_effects` says which may be
settings         client settings; `setting_names` maps the names that other clients use
*_requests       requests about topics, groups, configs, quotas, ACLs and transactions
credentials      the requests that change and describe SCRAM credentials
permissions      checks beforehand that the user may write, and set offsets
topic_lookup     topic metadata and log offsets
group_*          group members, committed offsets and lag
offset_*         parsing of options such as `--from`, and offset resets
record_reader    reads stored batches byte for byte; `record_writer` writes them, with `batch_builder`
read_ends        how far a command must read to deliver everything
read_ranges      the offsets that `--from` and `--until` select
record_files/    the file formats of `export` and `import`, which reads them as `record_chunks`
retention*       which records a topic's retention, or a change of it, would delete
size_changes     which records a new size limit would delete
key_placement    which partitioner has placed a topic's keys; `partitioner` has their hashes
partial_import   how far an interrupted import got; `append_journal` finds that out in a topic with other records
librdkafka       shared code of `record_sender`, `record_receiver` and `share_receiver`, which use that library
errors           errors that state the cause and the fix

Any function may raise a StartError, such as `CommandError`, whose message ends the command. Docstrings
mention only other errors.
"""
