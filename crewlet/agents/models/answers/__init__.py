"""Reads a model's answer: its pieces, its thinking, and whether it is whole.

Of `models`, it may import the files beside it.
"""
