"""Reads stored data: the text of a handler's exception, as Python workers of every release report
it. The node stores that text without interpreting it, and a workflow's error quotes it.

A handler can raise any text, so the runs that an error names are only candidates: callers check
them against the state."""

from __future__ import annotations

import re


def exception_types(error: str) -> list[str]:
    """Return the class of the exception, and those of its causes."""
    return re.findall(r"(?m)^(?:Caused by: )?(\w+): ", error) if re.match(r"\w+: ", error) else []


def failed_runs(error: str) -> list[tuple[str, str]]:
    """Return the kind and the ID of each run whose failure an error reports."""
    return re.findall(r"\b(task|workflow) (\S+) (?:is dead|is cancelled|did not complete)", error)


def failed_receiver(error: str) -> str:
    """Return the mailbox agent whose failure has ended a request, or ""."""
    found = re.search(r"request to mailbox .+? failed, because task (t\d+) is ", error)
    return found[1] if found else ""


def final_children(error: str) -> list[str]:
    """Return the children whose failures a handler has answered, so a plain retry replays them."""
    return re.findall(r"The failure of child (\S+) is final", error)


def is_final_failure(error: str, task_id: str) -> bool:
    """Return whether a handler has answered a step's failure, so a plain retry replays it."""
    return task_id in re.findall(r"`coord task retry (t\d+) --from", error)
