"""An agent's turn: its branch, its claims, and the check after its answer."""
