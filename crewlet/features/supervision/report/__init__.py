"""Tells people what needs them, what is stuck and what was done: on request, and by `notify`."""
