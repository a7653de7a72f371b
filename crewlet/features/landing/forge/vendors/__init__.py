"""The calls to GitHub and Gitea, and what their answers mean.

It may import nothing else from `crewlet.features.landing.forge`.
"""
