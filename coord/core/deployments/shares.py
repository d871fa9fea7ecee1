"""The shares of new runs that an operator gives to versions."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.base.request import Done
from coord.core.deployments.commands import SetDeployment
from coord.core.deployments.refusals import no_other_version, version_not_found
from coord.core.deployments.tables import DeploymentTables
from coord.core.scheduling.versions import Version

WHOLE: Final = 100


def set_deployment(
    ctx: Context, tables: DeploymentTables, command: SetDeployment
) -> Rejected | Done:
    """Give a version its share. One other version of its application takes the rest: the one with
    the largest share, or else the one with workers that was set or deployed last."""
    versions, share = tables.versions, command.share
    version = versions.known.get(ctx.name(command.version))
    if version is None:
        return version_not_found(command.version)
    others = [
        one
        for one in versions.of_namespace(ctx.namespace)
        if one is not version and one.overlaps(version)
    ]

    def rank(one: Version) -> tuple[int, bool, int, int]:
        has_workers = versions.use_of(*one.name).workers > 0
        return (one.share, has_workers, one.set_revision, one.create_revision)

    shares = {} if share is None else {version.name: share}
    if share is not None and share < WHOLE:
        if not others:
            return no_other_version(command.version)
        shares[max(others, key=rank).name] = WHOLE - share
    revision = ctx.next_revision()
    for one in (version, *others):
        versions.known.edit(one.name)
        one.share, one.started = shares.get(one.name, 0), 0
        if one.share:
            one.set_revision = revision
    versions.index_shares(ctx.namespace)
    return Done(revision)
