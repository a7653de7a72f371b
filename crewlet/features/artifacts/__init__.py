"""What seats make for people and for each other: published files, and shared tables."""
