"""The end of a hint, as a person reads it."""

BY_COMMENT = "Comment `crewlet approve` to merge."
