"""Reads a model's answer: its pieces, its thinking, and whether it is whole.

From `crewlet.agents.models` it may import only the top-level modules.
"""
