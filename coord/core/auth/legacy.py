"""Reads stored data: the commands of the auth domain in logs below feature level 8, and their
digests."""

from __future__ import annotations

from typing import Any, Final

from coord.core.auth.grants import THING_OF
from coord.core.base.access import FIRST_VERBS, Thing, Verb
from coord.core.base.digests import mix_plain, plain_digest
from coord.core.base.levels import AUTH_EXPECTATIONS_LEVEL, RIGHTS_LEVEL, WORKFLOW_LEVEL
from coord.core.domain import Trim

NAME_DIGEST: Final = plain_digest("name")
CREATE_TOKEN_DIGEST: Final = plain_digest(
    "secret_hash", "user", "ttl_ms", "note", "roles", "login", "node_id", "task_id", "fencing_token"
)
REVOKE_TOKEN_DIGEST: Final = plain_digest("token_id")
USE_JOIN_TOKEN_DIGEST: Final = plain_digest("secret_hash", "node_id", "key_hash")
REVOKE_CERTIFICATE_DIGEST: Final = plain_digest("serial", "until_wall_ms")
BOOTSTRAP_DIGEST: Final = plain_digest("secret_hash")


def put_user_digest(crc: int, m: Any) -> int:
    bindings = tuple([tuple(binding) for binding in m.bindings])
    made = (m.name, bindings, m.disabled, m.password_hash, m.only_new)
    return _expecting(mix_plain(crc, made), m)


def put_role_digest(crc: int, m: Any) -> int:
    rules = tuple([(verb, thing, *span) for verb, thing, span in m.rules])
    return _expecting(mix_plain(crc, (m.name, rules)), m)


def _expecting(crc: int, m: Any) -> int:
    """Add the expected revision. Without one, the digest stays that of the builds before it."""
    expected = m.expected_revision
    return crc if expected is None else mix_plain(crc, (expected,))


def record_audit_digest(crc: int, m: Any) -> int:
    return mix_plain(crc, tuple([tuple(note) for note in m.notes]))


def rule_terms(level: int) -> tuple[tuple[Verb, ...], tuple[Thing, ...]]:
    """Return the verbs and the things that a rule may name below `RIGHTS_LEVEL`."""
    things = [one for one in Thing if one is not Thing.WORKFLOW or level >= WORKFLOW_LEVEL]
    things.remove(Thing.TOPIC)
    things.remove(Thing.SCHEDULE)
    things.remove(Thing.BOARD)
    things.remove(Thing.BACKUP)
    return FIRST_VERBS, tuple(things)


def _expect_nothing(command: Any) -> None:
    command.expected_revision = None


def _drop_new_verbs(command: Any) -> None:
    """Leave verbs that the bounds reject, as earlier builds do."""
    command.rules = tuple(
        [rule._replace(verb="") if rule.verb in THING_OF else rule for rule in command.rules]
    )


PUT_USER_TRIMS: Final = (Trim(AUTH_EXPECTATIONS_LEVEL, _expect_nothing),)
PUT_ROLE_TRIMS: Final = (*PUT_USER_TRIMS, Trim(RIGHTS_LEVEL, _drop_new_verbs))
