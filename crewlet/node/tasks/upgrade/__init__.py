"""Brings the tasks of releases up to 0.9.1 to storage format 4.

`timers` removes the timers of ended tasks, and `returned` decides which those are. `ages` then
removes the TTL from the rows of unfinished work. `timers` must run first: an expired row is part of
its evidence, and `ages` recreates such a row.
"""
