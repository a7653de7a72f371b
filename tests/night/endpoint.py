"""The model's endpoint with its own books, and the hook for notices, on one port of loopback."""

import json
import re
import threading

import httpx2

from tests.doubles import Failure, Vendor
from tests.night.agents import next_step, should_merge, title_of

CUT_EVERY = 17

MERGES_IN_A_REPORT = 6
"""A notice has 3,000 bytes, and only counts the rows that do not fit."""


class Endpoint(Vendor):
    """Cuts every 17th stream. `served` has the input and the output tokens of each answer."""

    def __init__(self, key):
        super().__init__()
        self.key = key
        self.notices = []
        self.served = []
        self.cut = 0
        self.interrupt = None
        """A tool and a function. That is called during the next request with the tool,
        which then gets no answer."""
        self._begun = set()
        self._lock = threading.Lock()

    def next_step(self, asked):
        if asked.key != self.key:
            return Failure(401, "invalid x-api-key")
        if self.interrupt and self.interrupt[0] in asked.tools:
            self.interrupt[1]()
            self.interrupt = None
            raise ConnectionError
        return next_step(asked, self._may_write)

    def _may_write(self, key):
        """Pace the merges by the reports, so that a fast machine overfills none."""
        if not should_merge(key):
            return True
        unreported = [one for one in self._begun if not self.reports_of(one)]
        if len(unreported) < MERGES_IN_A_REPORT:
            self._begun.add(key)
        return key in self._begun

    def reports_of(self, key):
        """Return the reports that name the item's merge."""
        reports = (one["text"] for one in self.notices if one["kind"] == "report")
        return [one for one in reports if f"{title_of(key)}: merged" in one]

    def respond(self, request):
        if request.url.path == "/notices":
            self.notices.append(json.loads(request.content))
            return httpx2.Response(200)
        with self._lock:
            response = super().respond(request)
            body = response.read()
            if not (stated := re.search(rb'"input_tokens": ?(\d+)', body)):
                return response
            output = re.findall(rb'"output_tokens": ?(\d+)', body)[-1]
            self.served.append((int(stated[1]), int(output)))
            if len(self.served) % CUT_EVERY or not body.startswith(b"event:"):
                return response
            self.cut += 1
            start = body[: body.rindex(b"event: content_block_delta")]
            return httpx2.Response(
                200, headers={"content-type": "text/event-stream"}, content=start
            )

    def alarms(self, code):
        return [one for one in self.notices if code in one.get("codes", ())]
