"""`crewlet work`: the tracker's items and their code.

Of `cli`, it may import `common` and `knowledge`.
"""
