"""Lets an operator try a tool server that runs in a checkout."""
