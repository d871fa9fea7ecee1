"""Topics: ordered logs of messages, and their subscriptions. See docs/internals/topics.md."""
