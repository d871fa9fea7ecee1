"""Run the support example, and exit with status 1 if it misses its service targets."""

from __future__ import annotations

import asyncio
import sys

from examples.playground import playground
from examples.support.customers import serve

if __name__ == "__main__":
    customers = int(sys.argv[1]) if len(sys.argv) > 1 else 500
    with playground("examples.support.agents", "--slots", "20", agents=2) as place:
        was_good = asyncio.run(serve(place, customers))
    sys.exit(0 if was_good else 1)
