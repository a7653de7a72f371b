"""Turns the issues of a repository into items, and copies what people write there.

From `crewlet.features.landing.forge` it may import only `vendors/` and the top-level modules.
"""
