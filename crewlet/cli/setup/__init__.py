"""Commands that set a company up and check it: `init`, `check`, `doctor`, `secret` and `schema`.

From `crewlet.cli` it may import only `common/`.
"""
