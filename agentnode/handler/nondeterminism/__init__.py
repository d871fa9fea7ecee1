"""Time and randomness in handlers: their durable forms, and the search for the unsafe ones."""
