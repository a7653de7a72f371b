"""Keeps agents to what their items ask, and tells people what is done and what waits."""
