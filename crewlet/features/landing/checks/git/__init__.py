"""The work in git: reads commits, builds the merged checkout and moves the base."""
