"""Opens the pull request of checked work, and follows it to its merge.

From `crewlet.features.landing.forge` it may import only `intake/`, `vendors/` and the top-level
modules.
"""
