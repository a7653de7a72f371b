"""Schedules: cron entries of roles and units. Each due time fires once in the whole fleet."""
