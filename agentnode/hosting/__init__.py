"""A worker inside the application's own process: `Agent.run` and `Agent.serve`."""
