"""The ways to run a handler: in the worker, in a separate process or as a command."""
