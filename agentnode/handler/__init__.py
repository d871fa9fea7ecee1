"""What a handler sees: its context, its input and result, its children and its limits."""
