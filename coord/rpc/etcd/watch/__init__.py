"""etcdserverpb.Watch. docs/internals/watches.md explains the design."""
