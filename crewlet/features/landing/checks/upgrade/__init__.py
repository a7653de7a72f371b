"""Converts what earlier releases have stored about agents' branches, once.

step.py is a step of the migration, and rewrites each landing with fields.py. The rest needs the
company and the tracker, which no step has. So feature.py runs it before any landing is first used.
"""
