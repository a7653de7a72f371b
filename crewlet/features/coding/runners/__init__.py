"""Detached runs of agent programs: their runners on this node."""
