"""etcdserverpb.Watch, on top of `coord.runtime.key_watches`."""
