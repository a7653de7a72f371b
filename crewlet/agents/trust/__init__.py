"""Decides whose words a turn has read, and which tools it loses for an outsider's.

It imports nothing else of `agents`.
"""
