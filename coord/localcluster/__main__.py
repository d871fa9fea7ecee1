"""`python -m coord.localcluster`, an alias of `coord local`."""

from __future__ import annotations

import runpy
import sys

if __name__ == "__main__":
    sys.argv.insert(1, "local")
    runpy.run_module("coord.cli", run_name="__main__")
