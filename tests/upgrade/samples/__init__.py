"""Data folders that releases have written. `test_kills.py` migrates each module's folder.

A module has `write(folder, cleanup) -> Path`. It returns the data folder of a single node with an
embedded broker, which has stopped.
"""
