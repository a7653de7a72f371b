"""Copies the streams of a fleet, and puts them back.

From `crewlet.broker.jetstream` it may import only `state_logs/`, `wire/` and the top-level modules.
"""
