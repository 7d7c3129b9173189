"""The `python -m wire` tool, which shows messages byte by byte. Only `pykbroker tap` imports it.

cli              commands and options
hex_input        bytes from hex strings, dumps and captures
decoding         frames, headers and bodies
streams          requests paired with their responses
trace            the byte range of each field
record_batches   the contents of `records` fields (formats v0 and v1: message_sets)
table            output as a table (with explanations from notes.py)
json_format      output as JSON, and encoding from it (for `records`: records_json)
layout           declarations as tables
"""
