"""Artifacts: versioned files that turns and people publish for others to open."""
