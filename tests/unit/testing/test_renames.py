"""A rename, a move or an upgrade loses no subscription, schedule, conversation or receipt. Tests
run for each kind of stored data, and judge it by a ledger outside the product."""

import asyncio
import re
import textwrap

import pytest
from structlog.testing import capture_logs

from agentnode import Agent
from agentnode.offline import text
from agentnode.ownership import owners
from coord.client import CoordError, NotFoundError, TaskState
from coord.client.owned import records
from coord.client.owned.unowned import unowned_data
from coord.integrations.chat import chat_task
from coord.integrations.webhooks import webhook_app
from coord.testing import LocalCluster
from tests.support.cross_products import sampled
from tests.support.offline import checked
from tests.support.webhooks import SECRET, deliver


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        yield running


@pytest.fixture
def logged():
    with capture_logs() as entries:
        yield lambda: "\n".join(f"{one['event']}: {one.get('why')}" for one in entries)


class Feature:
    """`use` sends one input, and `check` asserts that no input was lost or handled twice."""

    option = "name"

    def __init__(self, cluster):
        self.cluster, self.client, self.ledger, self.uses = cluster, cluster.client, [], 0

    def build(self, function="bill", queue="shop", module="app", body="", name=None, **options):
        """Return an agent as another process would have it. `name` is that of its data."""
        agent = Agent(queue=queue, version=options.pop("version", ""))
        options[self.option] = self.stored if name is None else name
        sibling = options.pop("sibling", f"{module}_ping")
        source = textwrap.dedent(self.source).replace("NAME", function).replace("BODY", body)
        scope = {"agent": agent, "ledger": self.ledger, "options": options, "__name__": module}
        scope |= {"chat_task": chat_task, "webhook_app": webhook_app, "SECRET": SECRET}
        exec(compile(source, f"{module}.py", "exec"), scope)
        exec(f"@agent.task()\nasync def {sibling}() -> None: ...", scope)
        owners._in_process.discard(agent.registry._owners)
        agent.task_under_test, agent.app = scope[function], scope.get("app")
        return agent

    async def start(self, agent):
        self.agent, workers = agent, self.cluster.work(agent)
        await self.cluster.advance(1)
        return workers

    async def deploy(self, *args, **options):
        """Stop the previous workers, start new ones and send one input."""
        if hasattr(self, "workers"):
            await self.workers.stop()
        self.workers = await self.start(self.build(*args, **options))
        await self.use()

    async def use(self):
        self.uses += 1
        await self.send()
        await self.cluster.advance(15)

    def check(self):
        assert self.ledger == list(range(1, self.uses + 1))


class Subscriber(Feature):
    option, stored, fresh = "subscription", "bill@shop", "charge@shop"
    source = """
        @agent.subscribe("orders", **options)
        async def NAME(number: int) -> None:
            ledger.append(number); BODY
    """

    async def send(self):
        await self.client.topics.publish("orders", self.uses)

    async def delete(self):
        await self.client.topics.unsubscribe("orders", self.stored)


class Schedule(Feature):
    stored, fresh = "bill", "charge"
    source = """
        @agent.schedule("*/2 * * * *", name=options.pop("name"))
        @agent.task(**options)
        async def NAME(ctx) -> None:
            ledger.append(ctx.due_time.minute // 2); BODY
    """.replace("(ctx)", "(ctx: __import__('agentnode').Context)")

    async def send(self):
        await self.cluster.advance(120 - self.cluster.now.timestamp() % 120)

    async def delete(self):
        await self.client.schedules.delete(self.stored)


class Chat(Feature):
    option, stored, fresh = "conversations", "shop/bill", "shop/charge"
    source = """
        @chat_task(agent, **options)
        async def NAME(ctx, turn):
            ledger.append(sum(one["role"] == "user" for one in turn.messages)); BODY
    """

    async def send(self):
        await self.agent.task_under_test.submit("ann", "hello")

    async def delete(self):
        await self.client.topics.delete(f"chat/{self.stored}/ann")


class Webhook(Feature):
    """The provider delivers all events again each time."""

    stored, fresh = "github/shop/bill", "github/shop/charge"
    source = """
        name = options.pop("name")
        @agent.task(**options)
        async def NAME(number: int) -> None:
            ledger.append(number); BODY
        app = webhook_app(NAME, provider="github", secret=SECRET, name=name)
    """

    async def send(self):
        for number in range(1, self.uses + 1):
            self.status = (await deliver(self.agent.app, number, f"d{number}")).status_code
            await self.cluster.advance(1)

    async def delete(self):
        await self.client.topics.delete(f"webhook/{self.stored}")


FEATURES = [Subscriber, Schedule, Chat, Webhook]
all_features = pytest.mark.parametrize("app", FEATURES, indirect=True)


@pytest.fixture(params=FEATURES)
async def app(request, cluster):
    """A feature whose first release, `bill` in queue `shop`, has handled one input."""
    feature = request.param(cluster)
    await feature.deploy()
    feature.check()
    return feature


async def forget_owners(client):
    """Leave the data as a release without the record has stored it."""
    assert await client.topics.delete(records.TOPIC)


async def record_without_a_name(app):
    """Leave the record as 0.9.0 has written it for declarations that passed no name."""
    await app.workers.stop()
    record = await records.read_record(app.client)
    unnamed = [one._replace(is_explicit=False) for one in record.owners]
    await records.write_record(app.client, record._replace(owners=unnamed))


@pytest.mark.slow
@sampled(pytest.mark.parametrize("is_recorded", [True, False]), all_features)
async def test_the_data_stays_with_its_name_through_renames(app, is_recorded):
    if not is_recorded:
        await forget_owners(app.client)
    assert (await checked(app.client, app.build("charge", aliases=["bill"]))).is_safe
    for name, aliases in ("charge", ["bill"]), ("charge", []), ("bill", []), ("pay", ["charge"]):
        await app.deploy(name, aliases=aliases)
        app.check()
    assert await unowned_data(app.client) == []


@pytest.mark.slow
async def test_old_and_new_workers_share_the_data_during_a_rolling_rename(app):
    old = app.agent
    await app.start(new := app.build("charge", aliases=["bill"]))
    for app.agent in new, old, new:
        await app.use()
    app.check()


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("rename", [{}, {"function": "charge", "aliases": ["bill"]}]),
    all_features,
)
async def test_the_data_stays_with_its_name_through_a_move(app, rename):
    assert (await checked(app.client, app.build(queue="billing", **rename))).is_safe
    await app.deploy(queue="billing", **rename)
    app.check()
    await app.deploy()  # a rollback
    app.check()


@pytest.mark.slow
async def test_check_warns_of_the_runs_that_a_move_leaves_behind(app):
    new = app.build(queue="billing")
    await app.client.tasks.submit("shop", type="of_another_application")
    left = await app.client.tasks.submit("shop", type="app_ping", delay_ms=60_000)
    advice = f"such as {left.task_id}, which do not move. Check them with `--queues shop`"
    assert advice in "".join((await checked(app.client, new)).warnings)
    await app.client.tasks.cancel(left.task_id)
    assert "do not move" not in "".join((await checked(app.client, new)).warnings)


@pytest.mark.slow
async def test_a_move_with_the_old_names_serves_both_queues(app):
    """This is the procedure of the guide to deploys."""
    new = app.build(queue="billing")
    app.agent, workers = new, app.cluster.work(new, queues=["billing", "shop"])
    await app.cluster.advance(1)
    await app.use()
    await app.workers.stop()
    await app.use()
    app.check()
    await workers.stop()


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("queue", ["shop", "mail"]),
    pytest.mark.parametrize("is_running", [True, False]),
    all_features,
)
async def test_the_data_of_another_application_is_not_reported(app, queue, is_running):
    if not is_running:
        await app.workers.stop()
    await app.client.tasks.submit(queue, type="mailer_ping")  # so that the queue exists
    report = await checked(app.client, app.build("notify", queue, "mailer", "print()", "notices"))
    assert (report.held_back, [one for one in report.warnings if "declared" in one]) == ([], [])


@pytest.mark.slow
@pytest.mark.parametrize("kind", [Chat, Webhook])
async def test_one_program_serves_several_queues(cluster, kind):
    deployments = {queue: kind(cluster) for queue in "abc"}
    for queue, one in deployments.items():
        await one.deploy(queue=queue, name=f"bill-{queue}")
    for one in deployments.values():
        await one.use()
        one.check()
    assert await unowned_data(cluster.client) == []


@pytest.mark.slow
@pytest.mark.usefixtures("named_program")
async def test_check_and_doctor_list_the_data_of_a_removed_declaration(app):
    assert await unowned_data(app.client) == []
    await app.workers.stop()
    assert await unowned_data(app.client) == []  # its application is merely stopped
    rest = Agent(queue="shop")
    rest.task(name="app_ping")(lambda: None)
    report = await checked(app.client, rest)
    assert report.is_safe
    assert [one for one in report.warnings if repr(app.stored) in one]
    await app.start(rest)
    if isinstance(app, Schedule):  # doctor has another finding for it while it is paused
        assert await unowned_data(app.client) == []
        await app.client.schedules.resume(app.stored)
    for _ in "recorded", "inferred":
        (found,) = await unowned_data(app.client)
        assert repr(app.stored) in found.message
        assert "aliases=['bill']" in found.advice
        await app.client.topics.delete(records.TOPIC)
    await app.delete()
    assert await unowned_data(app.client) == []


async def test_a_renamed_schedule_keeps_its_pause(cluster):
    app = Schedule(cluster)
    await app.deploy()
    await cluster.client.schedules.pause("bill")
    await app.deploy("charge", aliases=["bill"])
    assert app.ledger == [1]
    assert [one.task.type for one in await cluster.client.schedules.list()] == ["charge"]


async def test_a_schedule_with_only_a_new_name_does_not_run_twice(cluster, logged):
    app = Schedule(cluster)
    await app.deploy(name="nightly")
    await app.deploy(name="regular")
    assert "coord schedule delete nightly" in logged()
    await cluster.client.schedules.delete("nightly")
    await app.use()
    app.check()


async def test_a_promotion_replaces_a_schedule(cluster):
    app = Schedule(cluster)
    await app.deploy(version="1")
    await app.deploy("charge", name="charge", version="2")
    app.ledger.clear()
    await app.use()
    assert app.ledger == [3]


async def test_a_renamed_workflow_keeps_its_schedule(cluster):
    def build(workflow):
        agent = Agent()

        @agent.task()
        async def step() -> None: ...

        @agent.schedule("*/2 * * * *", name="report")
        @agent.workflow(name=workflow)
        def flow():
            return step.node()

        owners._in_process.discard(agent.registry._owners)
        return agent

    await build("report").put_schedules()
    assert await build("summary").put_schedules() == {"report": "updated"}


async def test_many_workers_start_together_and_restarts_write_nothing(cluster):
    app = Subscriber(cluster)
    await app.deploy()
    await app.workers.stop()
    agents = [app.build("charge", aliases=["bill"]) for _ in range(20)]
    await asyncio.gather(*map(app.start, agents))
    await app.use()
    app.check()
    assert (await cluster.client.topics.get(records.TOPIC)).last_offset == 2


@pytest.mark.slow
@pytest.mark.parametrize("junk", [b"\xff", [], {"owners": [[1, 2, 3, 4, 5]]}, {"owners": [[]]}])
async def test_a_damaged_record_loses_no_data(cluster, junk):
    app = Subscriber(cluster)
    await app.deploy()
    await cluster.client.topics.publish(records.TOPIC, junk)
    suggested = app.build("charge", name=app.fresh, aliases=["bill"])
    assert (await checked(cluster.client, suggested)).held_back
    await app.deploy("charge", aliases=["bill"])
    app.check()


async def test_a_worker_that_cannot_write_the_record_still_runs(cluster, monkeypatch, logged):
    async def refuse(client, record):
        raise CoordError("the namespace is full", "QUOTA_EXCEEDED")

    monkeypatch.setattr(owners, "write_record", refuse)
    app = Subscriber(cluster)
    await app.deploy()
    await app.deploy("charge", aliases=["bill"])
    app.check()
    assert "could not record" in logged()


async def test_two_services_may_share_a_queue_and_the_name_of_their_module(app):
    other = app.build("notify", body="print()", name="notices", sibling="mail")
    report = await checked(app.client, other)
    assert (report.held_back, [one for one in report.warnings if "declared" in one]) == ([], [])


@pytest.mark.slow
async def test_doctor_shows_a_hold_while_its_workers_run(app):
    async def holds():
        return [one for one in await unowned_data(app.client) if "is held back" in one.message]

    await app.workers.stop()
    renamed = await app.start(app.build("charge", name=app.fresh, aliases=["bill"]))
    (found,) = await holds()
    assert f"pass {app.option}={app.stored!r}" in found.advice
    await renamed.stop()
    assert await holds() == []
    await app.deploy("charge", aliases=["bill"])
    assert await holds() == []


async def test_check_fails_for_a_missing_queue_unless_a_declaration_moves_there(app):
    moved = app.build(queue="billing")
    assert (await checked(app.client, moved)).is_safe
    with pytest.raises(NotFoundError, match="queue 'shpo' does not exist"):
        await checked(app.client, app.build("notify", "shpo", "mailer", "print()", "notices"))


def suggested_name(app, *args, **options):
    """Return the name that the error of a declaration without one asks for."""
    with pytest.raises(TypeError, match="must name its stored data") as raised:
        app.build(*args, name="", **options)
    assert "strict" not in str(raised.value)
    step = rf"To upgrade from 0\.9\.0, pass {app.option}='(.+?)' to "
    return re.search(step, str(raised.value))[1]


@pytest.mark.slow
async def test_an_upgrade_with_the_suggested_name_keeps_the_data(app):
    await record_without_a_name(app)
    assert suggested_name(app) == app.stored
    await app.deploy()
    app.check()


@pytest.mark.slow
@sampled(
    all_features, pytest.mark.parametrize("earlier", ["a rename", "a move", "nothing", "no record"])
)
async def test_the_suggested_name_is_held_back_if_the_data_has_another(app, earlier):
    code = {"queue": "billing"} if earlier == "a move" else {"function": "charge"}
    if earlier in ("a rename", "a move"):
        await app.deploy(**code)
    else:  # the same deploy renames the function
        code["aliases"] = ["bill"]
        with pytest.raises(TypeError, match=f"under 'bill', pass {app.option}={app.stored!r}"):
            app.build(**code, name="")
    await record_without_a_name(app)
    if earlier == "no record":
        await forget_owners(app.client)
    name = suggested_name(app, **code)
    if name != app.stored:  # a schedule's name does not depend on its queue
        report = await checked(app.client, app.build(**code, name=name))
        assert not report.is_safe
        advice = f"To keep the data, pass {app.option}={app.stored!r}"
        assert advice in text.check_text(report, ["shop"], "app")
    await app.deploy(**code)
    app.check()


@pytest.mark.slow
async def test_a_hold_stops_only_its_declaration_and_loses_nothing(app, logged):
    await app.deploy("charge")
    await record_without_a_name(app)
    await app.deploy("charge", name=app.fresh)
    # The old schedule still starts the task.
    assert app.ledger == ([1, 2, 3] if isinstance(app, Schedule) else [1, 2])
    assert f"To keep the data, pass {app.option}={app.stored!r}" in logged()
    assert getattr(app, "status", 503) == 503
    ping = await app.client.tasks.submit("shop", type="app_ping")
    assert (await app.client.tasks.wait([ping.task_id]))[0].state is TaskState.COMPLETED
    assert not await app.client.tasks.list(states=[TaskState.DEAD])

    await app.deploy("charge")
    app.check()


@pytest.mark.slow
async def test_a_hold_ends_when_the_old_data_is_deleted(app, logged):
    await app.workers.stop()
    await app.start(app.build("charge", name=app.fresh, aliases=["bill"]))
    assert "is held back" in logged()
    await app.delete()
    await app.cluster.advance(70)  # no restart is needed
    app.ledger.clear()
    await app.use()
    assert app.ledger


async def test_a_function_with_two_former_names_must_choose_one(cluster):
    app = Subscriber(cluster)
    await app.deploy()
    await app.deploy("pay", name="pay@shop")
    merged = app.build("charge", name=app.fresh, aliases=["bill", "pay"])
    (held,) = (await checked(app.client, merged)).held_back
    assert "both 'bill@shop' and 'pay@shop'" in held


@pytest.mark.slow
async def test_a_new_declaration_starts_with_the_name_that_it_passes(app):
    await app.workers.stop()
    other = type(app)(app.cluster)
    await other.deploy("charge", name=suggested_name(app, "charge"))
    assert other.ledger


def test_the_schedule_of_a_workflow_needs_a_name():
    agent = Agent()
    with pytest.raises(TypeError, match=r"pass name='report' to @agent\.schedule"):

        @agent.schedule("0 3 * * *")
        @agent.workflow()
        def report(): ...
