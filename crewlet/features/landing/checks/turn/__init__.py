"""An agent's turn: its branch, its claims, and the node's look at its answer."""
