"""An agent receives messages only while its author could still declare it."""

from __future__ import annotations

from typing import Final

from coord.core.base.access import Span, Thing, Verb, beginning_with, only
from coord.core.base.authors import current_rights
from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Reason, Rejected, denied, refuse
from coord.core.base.sentences import Values
from coord.core.mailboxes.state import Agent
from coord.core.tasks.commands.shared import limits_in
from coord.core.topics.records import TOPIC_PREFIX

AGENT_AUTHOR: Final = "agent_author"


def topics_of_agent(name: str) -> tuple[Span, Span]:
    """Return the topics of all mailboxes that an agent serves."""
    return only(TOPIC_PREFIX + name), beginning_with(f"{TOPIC_PREFIX}{name}/")


def check_author(ctx: Context, mailbox: Name, agent: Agent | None) -> Rejected | None:
    """Return why the agent of a mailbox is blocked, or None. One without an author never is."""
    if agent is None or agent.author is None or ctx.rules is None:
        return None
    caller = current_rights(ctx, agent.author)
    if caller is None:
        return refuse(Reason.PERMISSION_DENIED, ("of", AGENT_AUTHOR), ("user", agent.author.user))
    topics = topics_of_agent(mailbox[1].partition("/")[0])
    needs = [(Verb.WORK, Thing.TOPIC, span) for span in topics]
    needs.append((Verb.SUBMIT, Thing.QUEUE, only(agent.spec.queue)))
    needs += [(Verb.USE, Thing.LIMIT, only(limit)) for limit in limits_in(agent.spec.needs)]
    for verb, thing, span in needs:
        if not caller.covers(verb, thing, mailbox[0], span):
            return denied(caller.user, verb, thing, mailbox[0])
    return None


def author_is_gone(values: Values) -> str:
    """Return the message for an agent whose author no longer exists."""
    return (
        f"its author, user {values['user']!r}, was deleted or disabled: restart one of its workers "
        "as a user who may declare the agent"
    )
