"""The evaluation of graphs: what follows when a workflow node opens or ends."""
