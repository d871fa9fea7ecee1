"""Arguments and options that several commands of `coord workflow` have."""

from __future__ import annotations

from typing import Annotated

import typer

from coord.cli.values import reason_option

WorkflowId = Annotated[str, typer.Argument(metavar="WORKFLOW", help="Workflow id.")]
NodeName = Annotated[str, typer.Argument(metavar="NODE", help="Node name.")]
Reason = Annotated[str, reason_option("Reason to record in the history.")]
AttributesOption = Annotated[
    list[str] | None,
    typer.Option(
        "--attribute",
        metavar="NAME=VALUE",
        help="Attribute whose value is a string, an integer, true or false; repeatable.",
    ),
]
WhereOption = Annotated[
    list[str] | None,
    typer.Option(
        "--where",
        "--attribute",
        metavar="NAME=VALUE",
        help="Filter by attribute value or range, such as 'cost>=100'; repeatable.",
    ),
]
