"""What a run did: its tree of children and steps, and the contents of one step."""
