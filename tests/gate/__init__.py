"""`make gate`: all checks that a release needs."""
