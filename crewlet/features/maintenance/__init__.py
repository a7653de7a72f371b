"""Backups, and the trimming of the state logs."""
