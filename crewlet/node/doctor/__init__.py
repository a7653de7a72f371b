"""What `crewlet doctor` tries without a node.

It imports nothing else of `node`.
"""
