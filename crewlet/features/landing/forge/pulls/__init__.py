"""Opens the pull request of checked work, and follows it to its merge.

Of `forge`, it may import `intake`, `vendors` and the files beside it.
"""
