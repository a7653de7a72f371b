"""Brings the tasks of releases up to 0.9.1 to storage format 4.

`timers` removes the timers of ended tasks, as `returned` decides. It must run first, because it
concludes from the rows that have expired. `ages` then takes the TTL from all that is unfinished.
"""
