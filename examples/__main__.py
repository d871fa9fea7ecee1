"""The entry point of `scripts/example`, which runs an example or lists them all."""

from __future__ import annotations

import importlib
import runpy
import sys

from agentnode import CoordError, WorkflowFailedError
from coord.localcluster import LocalClusterError

NAMES = (
    "coding-agents",
    "evaluation",
    "fixer",
    "handover",
    "mixed",
    "multi_cluster",
    "on_dask",
    "parameter_server",
    "placement",
    "planner",
    "pytorch",
    "recommender",
    "saga",
    "support",
    "training",
    "try_confirm_cancel",
)


def main(arguments: list[str]) -> int:
    """Run the named example, and pass it the remaining arguments."""
    if not arguments or arguments[0] not in NAMES:
        print("usage: scripts/example NAME", *_lines(), sep="\n", file=sys.stderr)
        return 2
    sys.argv = arguments
    try:
        runpy.run_module(_module(arguments[0]), run_name="__main__")
    except (LocalClusterError, CoordError, WorkflowFailedError) as error:
        print(f"{arguments[0]}: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("interrupted; the temporary cluster was stopped and removed", file=sys.stderr)
        return 130
    return 0


def _module(name: str) -> str:
    return f"examples.{name.replace('-', '_')}"


def _lines() -> list[str]:
    """Return a line for each example: its name and the summary from its docstring."""
    width = max(map(len, NAMES))
    docs = {name: importlib.import_module(_module(name)).__doc__ or "" for name in NAMES}
    return [f"  {name.ljust(width)}  {doc.partition(': `')[0]}" for name, doc in docs.items()]


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
