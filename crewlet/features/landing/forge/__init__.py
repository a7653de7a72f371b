"""Turns issues into items, and follows checked work through its pull request to the merge.

A forge is GitHub or Gitea. `vendors/` makes the HTTP calls, `intake/` files issues as items, and
`pulls/` opens and follows pull requests. `shown/` reads Markdown as the forge displays it. The
top-level modules are what these share, and `feature` adds them to a node.

Whether work may merge is decided in `crewlet.features.landing.checks.machine`, not here.
"""
