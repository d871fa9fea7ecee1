"""How a client distinguishes clusters."""
