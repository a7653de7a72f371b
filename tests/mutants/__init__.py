"""Mutants: deliberate bugs that named tests must catch (`python -m tests.mutants`)."""
