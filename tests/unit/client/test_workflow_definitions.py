"""The forms in which a definition can be passed to the client."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from agentnode import Agent
from coord.client import WorkflowState
from coord.client.workflow_types import StoredDefinition
from coord.client.workflows.definitions import definition_of, new_definition
from coord.testing import LocalCluster
from coord.workflow.files import read_text
from coord.workflow.problems import DefinitionError

DATA: dict[str, Any] = {"name": "w", "nodes": {"a": {"queue": "q", "type": "work"}}}
TEXT = "{name: w, nodes: {a: {queue: q, type: work}}}"
BUNDLE = read_text(TEXT)

agent = Agent(queue="q")


@agent.task()
async def work() -> None: ...


@agent.workflow()
def w() -> None:
    work.node().named("a")


def plain() -> None: ...


def test_a_definition_has_many_forms(tmp_path: Path) -> None:
    file = tmp_path / "w.yaml"
    file.write_text(TEXT)
    for given in (BUNDLE, BUNDLE.definition, DATA, file, str(file)):
        assert new_definition(given) == BUNDLE
    assert new_definition(w) == w.definition
    assert definition_of(StoredDefinition("abc", 1)) == "abc"
    assert definition_of("w") == "w"
    assert definition_of("missing.yaml") == "missing.yaml"


@pytest.mark.parametrize(
    ("given", "said"),
    [
        (plain, r"plain is not a workflow: pass a function decorated with @agent.workflow\(\)"),
        (work, r"work is not a workflow: pass a function decorated with @agent.workflow\(\)"),
        (None, "expected a workflow definition, or the name or digest of a stored one, not null"),
        (b"w", "expected a workflow definition, .* not b'w'"),
    ],
)
def test_anything_else_is_told_what_to_pass(given: object, said: str) -> None:
    with pytest.raises(TypeError, match=said):
        definition_of(given)


def test_a_mapping_with_mistakes_tells_all_of_them() -> None:
    with pytest.raises(DefinitionError) as caught:
        definition_of({"name": "w", "nodes": {"a": {"type": "t"}, "b": {"type": "t"}}})
    assert len(caught.value.problems) == 2


def test_a_name_cannot_be_stored() -> None:
    with pytest.raises(TypeError, match="'w' only names a definition: pass the definition itself"):
        new_definition("w")


async def test_the_client_takes_all_of_them(cluster: LocalCluster) -> None:
    workflows = cluster.client.workflows
    first = await workflows.start(DATA, workflow_id="first")
    assert (await workflows.start(BUNDLE.definition, workflow_id="first")).existed
    assert await workflows.put(BUNDLE.definition) == StoredDefinition(BUNDLE.digest, 1)
    more = {**DATA, "nodes": {**DATA["nodes"], "b": {"queue": "q", "type": "work"}}}
    await workflows.upgrade(first.workflow_id, more)
    found = await workflows.get(first.workflow_id)
    assert [node.name for node in found.nodes] == ["a", "b"]
    assert found.state is WorkflowState.RUNNING
