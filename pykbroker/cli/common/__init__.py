"""What the commands share: the Click classes, the options of several commands, exit codes, tables and progress."""
