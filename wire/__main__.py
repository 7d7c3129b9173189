"""The entry point of `python -m wire`."""

import sys

from wire.tool.cli import main

if __name__ == "__main__":
    sys.exit(main())
