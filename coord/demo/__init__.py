"""`coord demo`: agents analyse the standard library while the cluster loses its leader."""
