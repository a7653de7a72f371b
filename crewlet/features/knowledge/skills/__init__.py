"""Skills: procedures in the SKILL.md format, kept as pages."""
