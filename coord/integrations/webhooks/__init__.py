"""An ASGI endpoint that turns signed webhooks into tasks, messages and signals."""

from coord.integrations.webhooks.actions import Send, Signal, Start
from coord.integrations.webhooks.app import webhook_app
from coord.integrations.webhooks.events import Event

__all__ = ["Event", "Send", "Signal", "Start", "webhook_app"]
