"""Becomes a part of an old checkout's sitecustomize. A week lasts 28 s while a file exists."""

import math
import os
import sys
from datetime import timedelta
from pathlib import Path

FACTOR = 21_600

if "up" in sys.orig_argv and "HURRY_WHILE" in os.environ:
    from crewlet.broker.jetstream.connection import NatsConnection

    from crewlet.broker.jetstream.batch_write import TTL
    from crewlet.broker.jetstream.streams import SECOND, Topology
    from crewlet.node.tasks import owner

    switch = Path(os.environ["HURRY_WHILE"])
    send, ensured = NatsConnection.send, Topology._ensured

    def send_with_short_ttl(self, subject, body=b"", reply="", headers=None):
        if headers and TTL in headers and switch.exists():
            headers = {**headers, TTL: str(math.ceil(int(headers[TTL]) / FACTOR))}
        return send(self, subject, body, reply, headers)

    def with_short_window(self, config, present):
        """Otherwise the server would drop a task's second copy as a duplicate."""
        window = {"duplicate_window": 10 * SECOND} if config.get("duplicate_window") else {}
        return ensured(self, config | window, present)

    NatsConnection.send = send_with_short_ttl
    Topology._ensured = with_short_window
    owner.SWEEP_S = 1.0
    owner.KEPT = timedelta(seconds=10)
