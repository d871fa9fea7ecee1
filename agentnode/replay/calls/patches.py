"""`ctx.patched`: whether a run takes the new branch of a code change. Each answer is recorded."""

from __future__ import annotations

import json
from typing import Final

from agentnode.base.ports import JournalState, JournalWrite
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.history import PATCH_HINT
from coord.common.journal_keys import HINT_MARK

_MAX_NAME_CHARS: Final = 200


async def patched(run: Run, name: str) -> bool:
    """Return False if code without the patch has taken the run past this point."""
    if not isinstance(name, str) or not name.isprintable() or not 0 < len(name) <= _MAX_NAME_CHARS:
        raise ValueError(f"the name of a patch must be text of 1 to {_MAX_NAME_CHARS} characters")
    run.check()
    key, answers = f"patched {name}", run.history.patches
    if key not in answers:
        answers[key] = not run.rules.is_behind()
        outcome = json.dumps(answers[key]).encode()
        item = JournalWrite(JournalState.STEP, f"{key}{HINT_MARK}{PATCH_HINT}", outcome)
        if run.order.is_open and not run.branches.alone:
            # Waiting would let other branches overtake this one. Later entries follow the write.
            run.journal.submit([item], lambda _: None)
            return answers[key]
        await run.journal.write(item)
    return answers[key]
