"""Reads stored data: the journals of the default rules, under which runs began up to 0.9.0.

The strict judge continues such a run. Its calls keep their stored identities, and so their
idempotency keys. New entries have the old format too, so a worker of 0.9.0 can take the run back.
A run is parked where the journal does not prove which entry belongs to a call.

`past` turns the journal into records, and `slots` pairs calls with them. Start at `rules`."""
