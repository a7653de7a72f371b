"""The tools that a model is offered, whether a call is made, and what it returns.

Of `agents`, it may import `conversation`, `models`, `trust` and the files beside it.
"""
