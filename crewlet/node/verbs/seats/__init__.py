"""The admin commands (verbs) about one seat, such as `why`, its prompt and its tools.

From `crewlet.node.verbs` it may import only the top-level modules.
"""
