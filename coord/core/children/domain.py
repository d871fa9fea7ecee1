"""Parents and children: the tasks and workflows that handlers submit. The domain has no commands of
its own. It follows those of tasks and workflows."""

from __future__ import annotations

from collections.abc import Sized
from typing import Final

from coord.core.base.context import Context
from coord.core.children.checks import check
from coord.core.children.jobs import follow, go_on, has_jobs
from coord.core.children.tables import ChildTables, make_tables, tables_size
from coord.core.domain import Chore, Follow, domain_of_tables


def _rebuild(ctx: Context, tables: ChildTables) -> None:
    """Index the links. Tasks and workflows have already marked those of them that are kept."""
    for child, link in tables.family.links.items():
        tables.family.index(child, link)


def _jobs(tables: ChildTables) -> Sized:
    return tables.family.jobs


CHILDREN: Final = domain_of_tables(
    "children",
    tables=make_tables,
    handlers={},
    access={},
    bounds={},
    digests={},
    rebuild=_rebuild,
    check=check,
    size=tables_size,
    chore=Chore(5, has_jobs, go_on),
    follow=Follow(_jobs, follow),
)
