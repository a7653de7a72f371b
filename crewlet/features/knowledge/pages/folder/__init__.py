"""Keeps a space and a folder of Markdown files in step: `crewlet page import` and `export`."""
