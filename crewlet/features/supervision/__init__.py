"""Keeps agents to what their items ask, and tells people what is done, stuck or theirs to decide."""
