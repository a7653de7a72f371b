"""Serves the files of artifacts: as downloads on the API, and as pages on a port of their own."""
