"""Keeps the text that running turns have written so far, for callers who stream it.

It may import nothing else from `crewlet.turns`.
"""
