"""Confines the processes of a turn, and gives them the user's toolchains and mirrors.

Of `workspaces`, it may import the files beside it.
"""
