"""Fields of the commands about identity that came with a feature level."""

from __future__ import annotations

from typing import Final

from coord.core.auth.commands import PutRole, PutUser
from coord.core.auth.roles import THING_OF
from coord.core.base.access import RIGHTS_LEVEL
from coord.core.domain import Trim

_EXPECTING_LEVEL: Final = 6


def _expect_nothing(command: PutUser | PutRole) -> None:
    command.expected_revision = None


def _forget_new_verbs(command: PutRole) -> None:
    """Leave verbs that the bounds reject, as earlier builds do."""
    command.rules = tuple(
        [rule._replace(verb="") if rule.verb in THING_OF else rule for rule in command.rules]
    )


TRIMS: Final[dict[type, tuple[Trim, ...]]] = {
    PutUser: (Trim(_EXPECTING_LEVEL, _expect_nothing),),
    PutRole: (Trim(_EXPECTING_LEVEL, _expect_nothing), Trim(RIGHTS_LEVEL, _forget_new_verbs)),
}
