"""Finds what each open item waits for, and chases those that nothing will move."""
