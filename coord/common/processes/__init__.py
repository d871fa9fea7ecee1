"""The process table, and the guard that stops the whole process tree of a command."""
