"""An agent that books orders. A booking is a side effect that retries must not repeat.

agentnode run orders.py
"""

from __future__ import annotations

import os
import time
from pathlib import Path

from agentnode import Agent, TaskContext

agent = Agent(queue="orders")


@agent.task()
def book(ctx: TaskContext, order: str) -> str:
    """Pause briefly, then append the order to the file that ORDERS_FILE names."""
    time.sleep(float(os.environ.get("ORDERS_PAUSE_S", "0.05")))
    return ctx.once(_book, order, key="book")


def _book(order: str) -> str:
    with Path(os.environ["ORDERS_FILE"]).open("a", encoding="utf-8") as book_of_orders:
        book_of_orders.write(f"{order}\n")
    return order
