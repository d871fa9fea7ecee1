"""etcdserverpb.Watch, on top of `coord.node.runtime.key_watches`."""
