"""Named limits: their parts, and the keys into which a label divides them."""
