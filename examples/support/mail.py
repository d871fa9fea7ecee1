"""E-mail to the manager, and a mail server on this machine that stands in for the company's."""

from __future__ import annotations

import asyncio
import email
import email.policy
import os
import smtplib
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from email.message import EmailMessage
from email.utils import formatdate
from typing import Any
from urllib.parse import parse_qs, urlsplit

Approval = tuple[str, int]  # the IDs of a task and of its request
_TIMEOUT_S = 30


def send(subject: str, link: str, event_id: str) -> None:
    """A crash can repeat a mail. Its Message-ID stays the same, so mail programs show it once."""
    message = EmailMessage()
    message["From"], message["To"] = "desk@shop.example", "manager@shop.example"
    message["Subject"], message["Message-ID"] = subject, f"<{event_id}@shop.example>"
    message["Date"] = formatdate()
    message.set_content(link)
    port = int(os.environ["SUPPORT_SMTP_PORT"])
    with smtplib.SMTP("127.0.0.1", port, local_hostname="localhost", timeout=_TIMEOUT_S) as smtp:
        smtp.send_message(message)


def approval_in(link: str) -> Approval:
    """Return the approval whose page a link opens."""
    query = parse_qs(urlsplit(link).query)
    return query.get("task", [""])[0], int(query.get("request", ["0"])[0])


@contextmanager
def server(listener: socket.socket, receive: Callable[[str], object]) -> Iterator[None]:
    """Accept mail in a thread, and pass on the link in each one."""
    from aiosmtpd.smtp import SMTP

    class Handler:
        async def handle_DATA(self, _server: object, _session: object, envelope: Any) -> str:  # noqa: N802
            message = email.message_from_bytes(envelope.content, policy=email.policy.default)
            receive(message.get_content().strip())
            return "250 OK"

    async def serve() -> None:
        def protocol() -> SMTP:
            return SMTP(Handler(), hostname="localhost", loop=loop)

        async with await loop.create_server(protocol, sock=listener):
            await stopped.wait()

    def run() -> None:
        with asyncio.Runner(loop_factory=lambda: loop) as runner:
            runner.run(serve())

    loop, stopped = asyncio.new_event_loop(), asyncio.Event()
    thread = threading.Thread(target=run, name="mail server", daemon=True)
    thread.start()
    try:
        yield
    finally:
        loop.call_soon_threadsafe(stopped.set)
        thread.join(5)
