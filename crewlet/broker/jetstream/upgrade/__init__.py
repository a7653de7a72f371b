"""Brings the streams of earlier storage formats to the current one."""
