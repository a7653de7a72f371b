"""Usage: what each seat did and spent on each day, kept in a derived log."""
