"""One execution of a handler: its branches, the order of its outcomes, and its suspension."""
