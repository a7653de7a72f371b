"""The calls to GitHub and Gitea, and what their answers mean.

It imports nothing else of `forge`.
"""
