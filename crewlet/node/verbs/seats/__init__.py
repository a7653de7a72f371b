"""The verbs for one seat.

Of `verbs`, it may import the files beside it.
"""
