"""What the commands share: options, the client of a node, output and exit codes.

It may import nothing else from `crewlet.cli`.
"""
