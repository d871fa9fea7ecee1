"""What all domains share: the context, tables, timers, limits and refusals."""
