"""The recording of the inputs of steps and effects. Replay never depends on them."""
