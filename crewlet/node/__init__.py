"""A node: one process that runs a company, or its share of the company in a fleet."""

from crewlet.node.console.foreground import run_foreground
from crewlet.node.node import Node

__all__ = ["Node", "run_foreground"]
