"""The process table, the limit on open files, and the guard that stops a command's process tree."""
