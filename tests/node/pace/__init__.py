"""A role's `rate` and `background`."""
