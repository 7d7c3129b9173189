"""An interpreter for the subset of the shell language that docs/reference/script-language.md describes.

It executes nothing. A script sees only the files and the programs of a `System`, and whatever is outside the subset
raises `Unsupported` instead of being guessed.

    parser.py       text -> the tree of syntax.py
    expansion.py    words -> arguments
    interpreter.py  control flow, with variables.py, redirection.py and conditions.py
    builtins.py     the commands that change the shell's state
    processes.py    the programs that start another shell or program
    utilities.py    echo, cat, grep and other text programs; file_utilities.py has cp, rm and the like, and translation.py tr
"""
