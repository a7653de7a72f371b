"""Artifact data: small shared tables that agents and people fill at the same time."""
