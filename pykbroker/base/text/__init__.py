"""Parsers for the text that users type or save, shared by all commands and settings.

| input | parser |
|---|---|
| a whole file or pipe | `files.read_text`, `files.read_first_line` |
| a stream of lines | `lines.InputLines` |
| JSON | `json_text.parse_json` |
| a list, a boolean, the name of a setting | `words.parse_list`, `words.parse_bool`, `words.match_name` |
| a time | `times.parse_time`, `times.epoch_to_ms` |
| HOST:PORT, or a list of addresses | `addresses.parse_host_port`, `addresses.parse_addresses` |
| a path | `paths.parse_path` |

Input that has only one possible meaning is accepted. Anything else raises a `ValueError` that lists the possible
meanings or says what to write instead. Its message is phrased to follow the name of the option or setting.
"""
