"""Holds seats while their model provider is down, and tells an outage from one bad message.

From `crewlet.turns` it may import only `contract/`, `pacing/` and the top-level modules.
"""
