"""The decoding and selection of records, which the commands and the console share."""
