"""What a model that works on an item is told and offered.

Of `tracker`, it may import `reads` and the files beside it.
"""
