"""Commands for what a company keeps: pages, lessons, skills, artifacts and tables.

From `crewlet.cli` it may import only `common/`.
"""
