"""Run the support desk with a cluster and workers of its own."""

from __future__ import annotations

import argparse
import asyncio
import os
import secrets
import shlex
import shutil
import socket
import sys
import tempfile
import time
from pathlib import Path
from typing import NoReturn

from coord.client.sync import Client
from examples.playground import Playground, playground
from examples.support import mail

# The example shows how replay protects a run from an edit, which a pinned run would never meet.
UNPINNED = "--slots", "20", "--no-pin-releases"


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/example support", description=__doc__)
    add = parser.add_argument
    add("customers", type=int, nargs="?", default=200, help="size of the load test (default: 200)")
    add("--serve", action="store_true", help="serve the web page instead of running the load test")
    add("--chaos", nargs=argparse.REMAINDER, help="test it with `chaos run`, whose options follow")
    add("--port", type=int, default=0, help="port of the web page (default: any free port)")
    add("--base-url", help="an OpenAI-compatible API, whose key is read from OPENAI_API_KEY")
    add("--model", help="the name of a model at --base-url")
    add("--database", metavar="URL", help="a PostgreSQL database for the refunds (default: SQLite)")
    arguments = parser.parse_args()
    if bool(arguments.base_url) != bool(arguments.model):
        parser.error("--base-url and --model must be given together")
    if arguments.base_url and not arguments.serve:
        parser.error("--base-url needs --serve: the load test uses only the scripted model")
    if arguments.database and not arguments.serve:
        parser.error("--database needs --serve: the load test uses a temporary database")
    if arguments.serve and arguments.chaos is not None:
        parser.error("--serve and --chaos exclude each other")
    if arguments.customers < 1:
        parser.error("the load test needs at least one customer")
    return arguments


def main() -> int:
    arguments = parse_arguments()
    try:
        listener = socket.create_server(("127.0.0.1", arguments.port))
    except (OSError, OverflowError) as error:
        sys.exit(f"cannot listen on port {arguments.port} ({error}): choose another --port")
    url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    # The workers inherit these. A real key is sent only to an endpoint that the user has named.
    key = os.environ.get("OPENAI_API_KEY") if arguments.base_url else None
    os.environ["OPENAI_API_KEY"] = key or "unused"
    os.environ["OPENAI_BASE_URL"] = arguments.base_url or f"{url}/v1"
    os.environ["SUPPORT_MODEL"] = arguments.model or "scripted"
    os.environ.update(SUPPORT_URL=url, SUPPORT_BANK_SECRET=f"whsec_{secrets.token_hex()}")
    smtp = socket.create_server(("127.0.0.1", 0))
    os.environ["SUPPORT_SMTP_PORT"] = str(smtp.getsockname()[1])
    os.environ["SUPPORT_DATABASE_URL"] = arguments.database or ""
    if arguments.database:
        create_table()

    if arguments.chaos is not None:
        listener.close()  # the load listens on these ports
        smtp.close()
        run_chaos(arguments.chaos)
    with listener, smtp, tempfile.TemporaryDirectory() as folder:
        os.environ["SUPPORT_DATABASE"] = str(Path(folder, "shop.db"))
        if arguments.serve:
            with mail.server(smtp, lambda link: print(f"mail          {link}", flush=True)):
                return serve(listener, url)
        links: list[str] = []
        with mail.server(smtp, links.append):
            return test(listener, arguments.customers, links, folder)


def create_table() -> None:
    from sqlalchemy.exc import SQLAlchemyError

    from examples.support import books

    try:
        books.REFUNDS.create(books.engine(), checkfirst=True)
    except (SQLAlchemyError, ImportError) as error:
        sys.exit(
            f"cannot use --database ({error}): install psycopg, and pass a URL such as"
            " postgresql+psycopg://USER@HOST/DATABASE"
        )


def run_chaos(options: list[str]) -> NoReturn:
    python = shlex.quote(sys.executable)
    os.environ.pop("SUPPORT_DATABASE", None)  # it is in the directory of the run
    commands = (
        *("--worker", f"{python} -m agentnode run examples.support.desk --slots 20"),
        *("--load", f"{python} -m examples.support.under_faults load"),
        *("--check", f"{python} -m examples.support.under_faults check"),
    )
    os.execv(sys.executable, [sys.executable, "-m", "chaos", "run", *commands, *options])


def test(listener: socket.socket, customers: int, links: list[str], folder: str) -> int:
    from examples.support import deployment, desk, load_test

    source = Path(shutil.copy(desk.__file__, folder))  # the test edits this copy
    with playground(str(source), *UNPINNED, agents=2) as place:
        site = deployment.Processes(place, source)
        report = asyncio.run(load_test.run(site, listener, customers, links))
    return 0 if report.verdict() else 1


def serve(listener: socket.socket, url: str) -> int:
    from examples.support import web

    with playground("examples.support.desk", *UNPINNED, agents=2) as place:
        place.cluster.start_web()
        wait_for_task_types(place)
        dashboard = place.cluster.web_url or ""
        print(f"support desk  {url}\ndashboard     {dashboard}")
        print(
            f"endpoints     {','.join(place.cluster.endpoints)}\nPress Ctrl-C to stop.", flush=True
        )
        asyncio.run(web.server(web.create_app(dashboard)).serve([listener]))
    return 0


def wait_for_task_types(place: Playground) -> None:
    """A task that is submitted by name gets its options only once a worker has declared them."""
    deadline = time.monotonic() + 120
    with Client(use_session=False) as client:
        while not client.queues.task_types("support"):
            if not place.fleet.running or time.monotonic() > deadline:
                sys.exit("no worker has started: `agentnode run examples.support.desk` shows why")
            time.sleep(0.1)


if __name__ == "__main__":
    sys.exit(main())
