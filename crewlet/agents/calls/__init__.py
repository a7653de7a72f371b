"""Tool calls: which tools a model is offered, whether a call is made, and what it returns.

From `crewlet.agents` it may import only `conversation/`, `models/`, `trust/` and the top-level
modules.
"""
