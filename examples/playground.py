"""A temporary cluster and agents for an example, as processes on this machine.

with playground("examples.evaluation", agents=2):
    asyncio.run(main())
"""

from __future__ import annotations

from functools import partial
from pathlib import Path

from coord.localcluster.playground import Playground
from coord.localcluster.playground import playground as _playground

__all__ = ["Playground", "playground"]

ROOT = Path(__file__).resolve().parents[1]

playground = partial(_playground, python_path=ROOT)
