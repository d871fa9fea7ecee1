"""Before Python 3.13, an `asyncio.TaskGroup` does not take back the cancellation of its own task if
a child fails after the end of its block. The step around it would then count as cancelled."""

from __future__ import annotations

import sys
import traceback


def leftover_cancellations(error: BaseException | None) -> int:
    """Return how many cancellations the task groups behind this error have left pending."""
    groups, seen = set[int](), set[int]()
    while sys.version_info < (3, 13) and error is not None and id(error) not in seen:
        seen.add(id(error))
        for frame, _ in traceback.walk_tb(error.__traceback__):
            if frame.f_code.co_qualname == "TaskGroup.__aexit__":
                group, has_ended = frame.f_locals.get("self"), frame.f_locals.get("et") is None
                if has_ended and getattr(group, "_parent_cancel_requested", False):
                    groups.add(id(group))
        error = error.__context__
    return len(groups)
