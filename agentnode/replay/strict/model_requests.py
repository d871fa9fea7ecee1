"""Model requests outside a step. Their answers are not recorded, so a replay would get others."""

from __future__ import annotations

from collections.abc import Callable
from itertools import takewhile
from typing import Final

from agentnode.interpreter.coroutines import suspended_frames
from agentnode.interpreter.stack import module_of, running_frames, site_of
from agentnode.replay.execution.run import Run
from agentnode.replay.strict.application import is_library

_ENTRY_POINTS: Final = ("asyncio.events", "asyncio.runners", "uvloop", "agentnode.runners.")
_REMEDY: Final = (
    "Make the request in ctx.step, or run the agent through its adapter: run_agent, run_graph or"
    " CoordDurability"
)
REPEATED: Final = (
    "{what}, so this replay would send it again, and could get another answer than the run has"
    f" acted on. {_REMEDY}. --keep sends it again"
)
FOLLOWED: Final = (
    "{what}, so a replay could get another answer. "
    f"{_REMEDY}. The durable call after it did not run"
)


def check_request(run: Run, is_model_call: Callable[[], bool], package: str) -> str:
    """Warn if the handler sends a model request outside a step, and return the `what` for
    `REPEATED` and `FOLLOWED`. Return "" for any other request. `package` is the handler's."""
    if run.is_in_step() or not run.is_in_handler or not is_model_call():
        return ""
    what = f"the model request at {_site(run, package)} is outside a step"
    parks = ", and a resume parks the run" * run.is_spared
    run.warn_once(what, f"{what}, so a retry pays for it again{parks}. {_REMEDY}")
    return what


def _site(run: Run, package: str) -> str:
    """A framework may send the request in its own task, for which the application is waiting."""
    frames = [
        *takewhile(lambda one: not module_of(one).startswith(_ENTRY_POINTS), running_frames())
    ]
    for branch in run.branches.running().lineage():
        frames += reversed(suspended_frames(branch.work))
    own = (site_of(one) for one in frames if not is_library(module_of(one), package))
    return next(own, "an unknown line")
