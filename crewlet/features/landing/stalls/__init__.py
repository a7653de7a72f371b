"""Finds what each open item waits for, and posts a reminder on those that nothing will move."""
