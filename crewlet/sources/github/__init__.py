"""The webhooks of GitHub, Gitea and Forgejo.

Of `sources`, it may import `gitlab` and the files beside it.
"""
