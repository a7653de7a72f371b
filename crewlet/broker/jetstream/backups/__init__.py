"""Copies the streams of a fleet, and puts them back.

Of `jetstream`, it may import `state_logs`, `wire` and the files beside it.
"""
