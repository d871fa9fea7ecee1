"""Commands that create, run and manage clusters."""
