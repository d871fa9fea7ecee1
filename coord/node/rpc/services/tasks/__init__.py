"""The services for tasks, their journals, waits and output."""
