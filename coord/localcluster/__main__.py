"""`python -m coord.localcluster`, an alias of `coord local`."""

from __future__ import annotations

import sys
from importlib import import_module

if __name__ == "__main__":
    sys.argv.insert(1, "local")
    import_module("coord.cli.main").main()
