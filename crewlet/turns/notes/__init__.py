"""Carries a person's note to a turn that is already running (`crewlet seat tell`).

From `crewlet.turns` it may import only `contract/`.
"""
