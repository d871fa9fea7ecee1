"""The report as a workflow: map over modules, reduce by package, write the report."""

from __future__ import annotations

import platform
from collections import defaultdict
from dataclasses import dataclass
from typing import Any

from agentnode import Agent, Node, Result, Results, minutes
from coord.common.atomic_files import replacing
from coord.demo.stdlib_report.analysis import Figures, analyse_source
from coord.demo.stdlib_report.corpus import Module, library_folder, list_modules
from coord.demo.stdlib_report.reduction import Summary, reduce_package, render_report

agent = Agent(queue="stdlib")


@dataclass(frozen=True, slots=True)
class Package:
    """A package and the metrics of its modules."""

    name: str
    modules: list[Figures]


@agent.task()
def find(limit: int) -> Result[int]:
    """Return the standard library modules as items. A limit of 0 selects all of them."""
    modules = list_modules(library_folder(), limit)
    return Result(len(modules), items=modules)


@agent.task()
def analyse(module: Module) -> Figures:
    """Return the metrics of one module."""
    return analyse_source(module.name, (library_folder() / module.path).read_bytes())


@agent.task()
def group(modules: Results[Figures]) -> Result[int]:
    """Group the metrics by package, and return the packages as items."""
    packages: dict[str, list[Figures]] = defaultdict(list)
    for figures in modules:
        packages[figures["module"].partition(".")[0]].append(figures)
    return Result(len(packages), items=[Package(*found) for found in packages.items()])


@agent.task()
def reduce(package: Package) -> Summary:
    """Return the summary of one package."""
    return reduce_package(package.name, package.modules)


@agent.task()
def report(packages: Results[Summary], path: str) -> dict[str, Any]:
    """Write the report atomically, so that a retry is harmless."""
    data = render_report(packages, platform.python_version()).encode()
    with replacing(path) as file:
        file.write(data)
    return {"path": path, "bytes": len(data)}


@agent.workflow(deadline=minutes(10))
def stdlib_report(limit: int, path: str) -> Node[dict[str, Any]]:
    figures = analyse.map(find.node(limit).items, window=100)
    packages = reduce.map(group.node(figures).items, window=100)
    return report.node(packages, path)
