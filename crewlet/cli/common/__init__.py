"""What the commands share: options, the client of a node, output and exit codes.

It imports nothing else of `cli`.
"""
