"""Decoding, recording and replay of Kafka traffic: `pykbroker tap`, `record` and `replay`.

Decoding. An *exchange* is a request with its response, and a *conversation* is all exchanges of one connection.
    frames.py             splits a byte stream into messages
    conversation.py       matches responses to requests
    outline.py            copies a large message without its records
    messages.py           locates and replaces the body of a message
    redaction.py          removes passwords and tokens

The proxy, which cli/traffic/proxy_options.py starts:
    proxy.py              one listening port per broker
    relay.py              forwards one connection
    address_rewriting.py  replaces the broker addresses in responses with the proxy's

Packet captures:
    file_input.py         implements `--read FILE`
    capture.py            parses pcap and pcapng files into TCP segments
    reassembly.py         reassembles one direction of a TCP stream
    capture_decoder.py    finds the Kafka connections

Output:
    summary.py            extracts the topics, groups, record counts and errors of an exchange
    formatting.py         formats an exchange as text or JSON
    viewer.py             filters and prints exchanges

Recording and replay:
    recording.py          the file format
    recorder.py           writes a recording
    replayer.py           sends a recording to a cluster
    replayed_requests.py  its requests and connections
    replayed_groups.py    rejoins group members after an extra rebalance
    id_mapping.py         maps recorded producer, member, session and topic IDs to the new ones
    offset_mapping.py     maps recorded offsets to the new ones
    required_topics.py    finds the topics that a recording needs or deletes
    replay_outcome.py     compares the errors of the new and the recorded responses
"""
