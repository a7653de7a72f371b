"""Alarms: what is wrong now, since when, and the way out."""

from crewlet.features.monitoring.alarms.alarm import CODES, Alarm

__all__ = ["CODES", "Alarm"]
