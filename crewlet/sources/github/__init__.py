"""The webhooks of GitHub, Gitea and Forgejo.

From `crewlet.sources` it may import only `gitlab/` and the top-level modules.
"""
