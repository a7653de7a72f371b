"""Wakes seats for changes in the tracker and the pages, and charges their turns to items."""
