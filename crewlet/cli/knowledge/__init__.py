"""Commands for what a company keeps: pages, lessons, skills, artifacts and tables.

Of `cli`, it may import `common`.
"""
