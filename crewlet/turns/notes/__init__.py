"""Notes from people to a running turn.

Of `turns`, it may import `contract`.
"""
