"""The commands about tasks and queues, each with its validation, cost and handler."""
