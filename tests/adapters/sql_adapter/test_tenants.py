"""A function may select its tenant, and a run reports what would silently go wrong."""

import pytest
import sqlalchemy as sa

from agentnode import Agent, Context, Retry
from coord.client import TaskFailedError
from coord.integrations.sql import transaction
from tests.support.databases import book

pytestmark = pytest.mark.slow

TENANT = """
DROP SCHEMA IF EXISTS acme CASCADE;
DROP ROLE IF EXISTS member;
CREATE ROLE member;
CREATE SCHEMA acme AUTHORIZATION member;
CREATE TABLE acme.bookings (id serial, text text, reference text);
ALTER TABLE acme.bookings OWNER TO member;
CREATE FUNCTION acme.stamp() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN UPDATE acme.bookings SET reference = current_user WHERE id = NEW.id; RETURN NULL; END';
CREATE CONSTRAINT TRIGGER stamp AFTER INSERT ON acme.bookings INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION acme.stamp();
"""


def book_for_tenant(session, setting: str) -> int:
    if setting == "map":
        session.connection().execution_options(schema_translate_map={None: "acme"})
    else:
        session.execute(sa.text(setting))
    return book(session, "tea")


async def run(cluster, body):
    agent = Agent()
    work = agent.task(name="work", retry=Retry(1))(body)
    cluster.work(agent)
    return await (await work.submit()).result()


@pytest.mark.parametrize(
    ("setting", "user"),
    [
        ("SET LOCAL search_path TO acme", "postgres"),
        ("SET LOCAL ROLE member; SET LOCAL search_path TO acme", "member"),
        ("SET LOCAL SESSION AUTHORIZATION member; SET LOCAL search_path TO acme", "member"),
        ("SET ROLE member; SET search_path TO acme", "member"),
        ("map", "postgres"),
    ],
)
async def test_markers_stay_in_their_table(cluster, postgresql, setting, user):
    postgresql.execute(TENANT)

    async def body(ctx: Context):
        return [await transaction(ctx, postgresql.engine, book_for_tenant, setting) for _ in "12"]

    assert await run(cluster, body) == [1, 2]
    assert postgresql.execute("SELECT reference FROM acme.bookings") == [(user,)] * 2
    assert (len(postgresql.markers()), postgresql.rows()) == (2, {})


@pytest.mark.parametrize(
    "statement",
    [
        "INSERT INTO bookings (text) VALUES ('tea')",
        "/* traced */ -- twice\nINSERT INTO bookings (text) VALUES ('tea')",
        "WITH one AS (SELECT 'tea') INSERT INTO bookings (text) SELECT * FROM one",
        "WITH one AS (UPDATE bookings SET text = 'tea' RETURNING 1) SELECT * FROM one",
    ],
)
async def test_a_write_on_another_connection_fails_the_run(cluster, postgresql, statement):
    def book_elsewhere(session) -> None:
        postgresql.rows()  # a read is harmless
        postgresql.execute("WITH one AS (SELECT * FROM bookings FOR UPDATE) SELECT * FROM one")
        postgresql.execute(statement)

    async def body(ctx: Context):
        try:
            await transaction(ctx, postgresql.engine, lambda one: book_elsewhere(one), key="book")  # noqa: PLW0108
        except Exception:
            return "caught"

    with pytest.raises(TaskFailedError, match="tried to write on another connection"):
        await run(cluster, body)
    assert postgresql.rows() == {}
