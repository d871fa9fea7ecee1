"""The unset fields of a pydantic model stay unset, so that a partial update remains one."""

import json
from dataclasses import dataclass
from uuid import uuid4

import pytest
from pydantic import AliasPath, BaseModel, Field, RootModel, create_model

from agentnode import Agent, Context
from tests.support.strict import act, claiming_as_last_release


class Address(BaseModel):
    city: str = ""
    zip_code: str | None = Field(None, alias="zipCode")
    floor: int = Field(0, validation_alias=AliasPath("flat", "floor"))


class Patch(BaseModel):
    name: str | None = None
    email: str | None = None
    is_active: bool = True
    tags: list[str] = Field(default_factory=list)
    address: Address | None = None


class Stamped(Patch):
    id: str = Field(default_factory=lambda: uuid4().hex)


@dataclass
class Batch:
    patches: dict[int, list[Patch]]


ANN = Patch(name="Ann")


def changes(patch: BaseModel) -> dict:
    return patch.model_dump(exclude_unset=True)


@pytest.mark.parametrize(
    "patch",
    [
        ANN,
        Patch(),
        Patch(name='a"\t:b', email=None, is_active=True),
        Patch(address=Address(city="Oslo")),
        Patch(address=Address(zipCode="0150")),
    ],
)
async def test_arguments_outcomes_results_and_states_keep_their_unset_fields(cluster, patch):
    agent = Agent()

    def load(patch) -> Patch:
        return patch

    @agent.task()
    async def child(patch: Patch) -> Patch:
        return patch

    @agent.task()
    async def update(ctx: Context, patch: Patch, is_first: bool = True) -> Patch:
        if is_first:
            ctx.restart(patch, False)
        found = await ctx.step(load, await ctx.call(child, patch))
        await ctx.sleep(60_000)
        return found

    cluster.work(agent)
    found = await (await update.submit(patch)).result()
    assert (found, changes(found)) == (patch, changes(patch))


@pytest.mark.parametrize(
    ("kind", "value", "inner"),
    [
        (Batch, Batch({1: [Patch(), ANN]}), lambda one: one.patches[1][1]),
        (RootModel[list[Patch]], RootModel[list[Patch]]([ANN]), lambda one: one.root[0]),
        (tuple[int, Patch | str], (1, ANN), lambda one: one[1]),
        (Stamped, {"name": "Ann"}, lambda one: one),
    ],
)
async def test_at_any_depth(cluster, kind, value, inner):
    agent = Agent()

    @agent.task()
    async def load() -> kind:
        return value

    cluster.work(agent)
    assert changes(inner(await (await load.submit()).result())) == {"name": "Ann"}


async def test_a_workflow_keeps_them_and_can_still_refer_to_them(cluster):
    agent = Agent()

    @agent.task()
    async def load(patch: Patch) -> Patch:
        return patch

    @agent.task()
    async def save(address: Address, is_active: bool, whole: dict) -> list:
        return [changes(address), is_active, [*whole]]

    @agent.workflow()
    def update(patch: Patch, reason: str = ""):
        loaded = load.node(patch)
        return save.node(loaded["address"], loaded["is_active"], loaded)

    cluster.work(agent)
    handle = await update.start(Patch(address=Address(city="Oslo")))
    assert await handle.result() == [{"city": "Oslo"}, True, [*Patch.model_fields]]


async def test_a_changed_default_changes_no_stored_value(app):
    class Later(Patch):
        is_active: bool = False

    async def body(ctx, kind):
        def load():
            return ANN

        load.__annotations__ = {"return": kind}
        patch = await ctx.step(load)
        await ctx.wait("go")
        return patch.is_active, changes(patch)

    await app.deploy(body, Patch)
    await app.deploy(body, Later)
    await app.signal()
    assert await app.result() == [True, {"name": "Ann"}]


async def test_a_stored_generated_default_may_be_the_data_of_a_step(app):
    def load() -> Stamped:
        return Stamped(name="Ann")

    async def body(ctx):
        patch = await ctx.step(load)
        await ctx.step(changes, patch.model_copy(deep=True))
        await ctx.wait("go")
        return await ctx.step(changes, patch)

    await app.deploy(body)
    await app.signal()
    assert await app.result() == {"name": "Ann"}


async def test_a_spared_run_sees_all_fields_as_set_on_every_worker(cluster):
    agent = Agent()

    @agent.task()
    async def update(ctx: Context, patch: Patch) -> Patch:
        await ctx.step(act, "save", changes(patch))
        await ctx.wait("go")
        return Patch(name=str(len(changes(patch))))

    with claiming_as_last_release():
        async with cluster.work(agent):
            handle = await update.submit(ANN)
            await cluster.advance(60)
    cluster.work(agent)
    await handle.signal("go")
    await handle.result()
    stored = (await cluster.client.tasks.get(handle.task_id)).result
    assert stored == Patch(name="5").model_dump_json().encode()


async def test_other_programs_read_and_write_ordinary_json(cluster):
    agent = Agent()

    @agent.task()
    async def save(patch: Patch) -> dict:
        return changes(patch)

    assert json.loads(save.spec(ANN).payload) == ANN.model_dump()
    cluster.work(agent)
    task = await cluster.client.tasks.submit("default", b'{\n\t"email"\t: null\n}', type="save")
    assert await save.handle(task.task_id).result() == {"email": None}


@pytest.mark.parametrize("default", [None, False])
async def test_a_new_field_is_data_of_a_recorded_call_unless_it_is_none(app, default):
    async def body(ctx, fields):
        await ctx.step(changes, create_model("Patch", name=str, **fields)(name="Ann"))
        await ctx.wait("go")

    await app.deploy(body, {})
    await app.deploy(body, {"is_urgent": (bool | None, default)})
    await app.signal()
    assert bool(await app.parked()) == (default is not None)
