"""The JSON gateway of etcd, at /v3/."""
