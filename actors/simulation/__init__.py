"""Runs a fleet in one process: the real actors, a faulty broker, virtual time and one seed.

Each node has its own event loop and clocks, can be paused, killed and restarted, and reaches the
broker over a lossy network. Checkers read the history as it is written (docs/guide/simulating.md).
"""
