"""The search box of the sidebar."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Final

from starlette.responses import RedirectResponse, Response

from coord.client import NotFoundError, PermissionDeniedError
from coord.web.dashboard.rendering import HEADERS
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import Visit

section = Section()

_TASK_ID: Final = re.compile(r"t[1-9][0-9]*")


@section.page("find", nav="runs")
async def find(visit: Visit) -> Response:
    """Open the task or workflow with an ID. A workflow may have an ID that looks like a task's."""
    run_id = visit.required("id").strip()
    kind = "task" if _TASK_ID.fullmatch(run_id) else "workflow"
    if kind == "task":
        with suppress(NotFoundError, PermissionDeniedError):
            await visit.client.workflows.get(run_id, without_nodes=True, omit_large=True)
            kind = "workflow"
    return RedirectResponse(visit.url(kind, id=run_id), 303, HEADERS)
