"""Identity: who may do what, and who has done what."""

from __future__ import annotations

from typing import Final

from coord.core.auth.access import ACCESS
from coord.core.auth.audit import forget_old, record_audit
from coord.core.auth.bounds import BOUNDS
from coord.core.auth.checks import check
from coord.core.auth.commands import (
    Bootstrap,
    CreateToken,
    DeleteRole,
    DeleteUser,
    PutRole,
    PutUser,
    RecordAudit,
    RevokeCertificate,
    RevokeToken,
    TokenCreated,
    UseJoinToken,
)
from coord.core.auth.cost import COSTS
from coord.core.auth.digests import DIGESTS
from coord.core.auth.handlers import (
    bootstrap,
    delete_role,
    delete_user,
    forget_revocation,
    put_role,
    put_user,
    rebuild,
    revoke_certificate,
)
from coord.core.auth.kinds import AUDIT_TIMER, LEASE_TIMER, REVOCATION_TIMER, TOKEN_TIMER
from coord.core.auth.levels import TRIMS
from coord.core.auth.sentences import SENTENCES
from coord.core.auth.tables import AuthTables, make_tables
from coord.core.auth.tokens import (
    create_token,
    expire_token,
    look_at_lease,
    revoke_token,
    use_join_token,
)
from coord.core.base.replies import ReplyKind
from coord.core.domain import domain_of_tables


def _size(tables: AuthTables) -> int:
    return tables.size


AUTH: Final = domain_of_tables(
    "auth",
    tables=make_tables,
    handlers={
        PutUser: put_user,
        DeleteUser: delete_user,
        PutRole: put_role,
        DeleteRole: delete_role,
        CreateToken: create_token,
        RevokeToken: revoke_token,
        UseJoinToken: use_join_token,
        RevokeCertificate: revoke_certificate,
        Bootstrap: bootstrap,
        RecordAudit: record_audit,
    },
    access=ACCESS,
    bounds=BOUNDS,
    digests=DIGESTS,
    trims=TRIMS,
    rebuild=rebuild,
    check=check,
    size=_size,
    sentences=SENTENCES,
    replies={50: ReplyKind(TokenCreated)},
    costs=COSTS,
    due={
        TOKEN_TIMER: expire_token,
        LEASE_TIMER: look_at_lease,
        REVOCATION_TIMER: forget_revocation,
        AUDIT_TIMER: forget_old,
    },
)
