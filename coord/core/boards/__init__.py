"""Boards: values by key, which the tasks of a workflow or the users of a name share."""
