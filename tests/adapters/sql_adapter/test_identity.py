"""A transaction never gets the outcome of another call."""

import asyncio

import pytest

from agentnode import TaskFailedError
from coord.integrations.sql import transaction
from tests.adapters.sql_adapter.test_doubt import OUTAGE_S, Faults
from tests.adapters.sql_adapter.test_lost_writes import commit_without_record, resume
from tests.support.databases import book, sqlite
from tests.support.deploys import Deploys

pytestmark = pytest.mark.slow


@pytest.fixture
def second(tmp_path_factory):
    with sqlite(tmp_path_factory.mktemp("second")) as database:
        yield database


async def keyed(ctx, engine, text):
    number = await transaction(ctx, engine, book, text, key="booking")
    await ctx.wait("approved")
    return number


def keyed_closure(ctx, engine, text):
    number = transaction(ctx, engine, lambda session: book(session, text), key="booking")
    ctx.wait("approved")
    return number


@pytest.mark.parametrize(
    ("handle", "is_recorded"), [(keyed, False), (keyed, True), (keyed_closure, True)]
)
async def test_a_key_with_other_arguments_parks_the_run(
    cluster, lite, monkeypatch, handle, is_recorded
):
    if is_recorded:
        deploys = Deploys(cluster)
        await deploys.deploy(handle, lite.engine, "tea")
        await deploys.deploy(handle, lite.engine, "jam")
    else:
        deploys = await commit_without_record(cluster, lite, monkeypatch, handle, "tea")
        await resume(deploys, handle, lite.engine, "jam")
    await deploys.signal()
    assert "'booking' has another value" in await deploys.parked()
    await deploys.resolve(keep=True)
    assert (await deploys.result(), lite.texts()) == (1, ["tea"])


@pytest.mark.parametrize("last", ["tea", None])
async def test_a_key_belongs_to_the_arguments_of_its_last_try(cluster, lite, monkeypatch, last):
    deploys, faults = Deploys(cluster), Faults(lite.engine, monkeypatch)
    await deploys.deploy(keyed, lite.engine, None)  # violates a constraint
    faults.after_commit.append(faults.go_down)
    await resume(deploys, keyed, lite.engine, "tea")
    await deploys.resolve(rerun=True)
    await cluster.advance(OUTAGE_S)
    faults.is_down = False
    await resume(deploys, keyed, lite.engine, last)
    assert (bool(await deploys.parked()), lite.texts()) == (last is None, ["tea"])


class Shelf:
    def __init__(self, text):
        self._text = text

    def save(self, session):
        return book(session, self._text)


async def other_arguments(ctx, engines):
    for text in "ab":
        await transaction(ctx, engines[0], book, text, key="booking")


async def other_engines(ctx, engines, key=None):
    for engine in engines:
        await transaction(ctx, engine, book, "a", key=key)


async def other_engines_with_one_key(ctx, engines):
    await other_engines(ctx, engines, "booking")


async def other_owners(ctx, engines):
    for text in "ab":
        await transaction(ctx, engines[0], Shelf(text).save)


async def other_captured_objects(ctx, engines):
    for shelves in [Shelf("a")], [Shelf("b")]:
        await transaction(ctx, engines[0], lambda db: [shelves[0].save(db)], key="save")  # noqa: B023


OTHER_DATA = [other_arguments, other_owners, other_captured_objects]


@pytest.mark.parametrize("handle", OTHER_DATA)
async def test_calls_with_other_data_both_run(cluster, lite, handle):
    deploys = Deploys(cluster)
    await deploys.deploy(handle, [lite.engine])
    assert (await deploys.result(), lite.texts()) == (None, ["a", "b"])


@pytest.mark.parametrize("handle", [other_engines, other_engines_with_one_key, *OTHER_DATA])
async def test_calls_that_a_replay_could_confuse_are_refused(
    cluster, lite, second, handle, request
):
    if handle in OTHER_DATA:
        request.getfixturevalue("legacy_journal")
    deploys = Deploys(cluster)
    await deploys.deploy(handle, (lite.engine, second.engine))
    with pytest.raises(TaskFailedError, match="Give each call its own key"):
        await deploys.result()
    assert (lite.texts(), second.texts()) == (["a"], [])


async def test_equal_calls_are_not_refused(cluster, lite):
    async def handle(ctx):
        shelf = Shelf("a")
        for _ in range(2):
            engine = lite.engine.execution_options(isolation_level="SERIALIZABLE")
            await transaction(ctx, engine, lambda session: [shelf.save(session)], key="shelf")
            await transaction(ctx, engine, book, "b", key="booking")

    deploys = Deploys(cluster)
    await deploys.deploy(handle)
    assert (await deploys.result(), lite.texts()) == (None, ["a", "b"] * 2)


@pytest.mark.usefixtures("legacy_journal")
async def test_calls_from_two_lines_keep_their_legacy_keys(cluster, lite, second, monkeypatch):
    async def handle(ctx, engine, delays):
        async def here():
            await asyncio.sleep(delays[0])
            await transaction(ctx, engine, book, "a")

        async def there():
            await asyncio.sleep(delays[1])
            await transaction(ctx, second.engine, book, "a")

        await asyncio.gather(here(), there())

    deploys = await commit_without_record(cluster, lite, monkeypatch, handle, (0, 300))
    await resume(deploys, handle, lite.engine, (300, 0))
    await deploys.task.result()  # each replay waits longer for the branch that has committed
    assert (await deploys.result(), lite.texts(), second.texts()) == (None, ["a"], ["a"])
