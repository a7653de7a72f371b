"""What the turns on an item have cost.

Of `tracker`, it may import `reads`, `writes` and the files beside it.
"""
