"""The tasks that run outside turns: the lander, and the upkeep of branches and checkouts."""
