"""Migrates a fleet's stored data before a node serves. `crewlet.node.upgrade` lists the steps."""

from crewlet.broker.upgrade.step import Step, Upgrade

__all__ = ["Step", "Upgrade"]
