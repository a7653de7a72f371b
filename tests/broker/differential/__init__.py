"""Runs the same script on the in-memory broker and on JetStream, and compares the answers.

Hypothesis draws a script. It runs first on a real server, and the time of each step is recorded.
The in-memory broker then repeats each step at the same virtual time. Both players record their
answers, which must be equal. Only `normal.py` lists the allowed differences.
"""
