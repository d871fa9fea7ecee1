"""Key-value pairs, with the semantics of etcd v3."""
