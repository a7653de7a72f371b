"""The checks of `crewlet doctor` that need no running node.

It may import nothing else from `crewlet.node`.
"""
