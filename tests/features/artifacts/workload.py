"""Callers of artifacts and stores for a fleet under faults, and the checks of what they saw.

A caller repeats a write with its operation id, on any node, until it has an outcome."""

import asyncio
from base64 import b64decode
from collections import Counter

from crewlet.features.artifacts.files.names import KEPT_VERSIONS
from crewlet.storage.statelog.operation_id import new_op_id
from crewlet.storage.statelog.refusals import READ_REFUSALS, WRITE_REFUSALS
from crewlet.testing.statelog.history import Call
from crewlet.testing.statelog.linearizability import check

LOGS = ("artifacts", "artifact_data")
ROWS = 499
PASSING = {*READ_REFUSALS, *WRITE_REFUSALS, None, "stopping", "busy"} - {"op_reused", "deleted"}


class Workload:
    """`call(verb, args)` asks any node, and returns its rows, a refusal's code, or None.

    Every fifth version has `large` more bytes."""

    def __init__(self, call, random, clock, large=0):
        self._call, self._random, self._clock, self._large = call, random, clock, large
        self._time = asyncio.get_running_loop().time
        self._calls, self._claimed, self._published = [], [], {}
        self.counts = Counter()

    async def start(self):
        rows = [{"set": "sum"}, *[{"append": {"n": -1}}] * ROWS]
        await self._write("data.put", store="t", columns={"n": "integer"}, ops=rows)
        await self._write("artifact.publish", key="k", files=[{"path": "a"}])

    async def step(self):
        await asyncio.sleep(self._random.uniform(0, 2))
        await self._random.choice((self._add, self._total, self._claim, self._publish))()

    async def verify(self):
        """No increment is lost or doubled, no row is claimed twice, and no version is lost."""
        await self._total()
        assert check(self._calls) == []
        assert sorted(map(int, self._claimed)) == list(range(2, len(self._claimed) + 2))
        head = (await self._send("read", "artifact.show", artifact="k"))["version"]
        assert sorted(self._published) == list(range(2, head + 1))
        for version in range(max(2, head - KEPT_VERSIONS + 1), head + 1):
            reply = await self._send("read", "artifact.read", artifact="k", version=version)
            assert b64decode(reply["base64"]).decode() == self._published[version]
        assert self.has_met_all()

    def has_met_all(self):
        """Whether each kind of write has been made, and a fault has hit one call."""
        return all(self.counts[name] for name in ("repeats", "add", "claims", "version add"))

    async def _write(self, verb, **args):
        return await self._send("write", verb, op_id=new_op_id(self._clock(), self._random), **args)

    async def _send(self, kind, verb, /, **args):
        """The reply; None if another version came first."""
        while True:
            rows = await self._call(f"state.{kind}", {"verb": verb, "args": args})
            if rows == "version_mismatch":
                self.counts["lost races"] += 1
                return None
            if not isinstance(rows, list):
                assert rows in PASSING, (verb, rows)
            elif rows[0].get("outcome") not in ("pending", "unknown"):
                return rows[0]
            self.counts["repeats"] += 1
            await asyncio.sleep(0.3)

    def _saw(self, key, began, action, value):
        self.counts[action if key == "sum" else f"version {action}"] += 1
        call = Call(key=key, action=action, value=value, began=began, ended=self._time())
        self._calls.append(call)

    async def _add(self):
        began = self._time()
        await self._write("data.put", store="t", ops=[{"add": "sum", "column": "n"}])
        self._saw("sum", began, "add", 1)

    async def _total(self):
        began = self._time()
        reply = await self._send("read", "data.get", store="t", where=["id=sum"])
        self._saw("sum", began, "read", reply["rows"][0]["values"].get("n"))

    async def _claim(self):
        claim = {"where": ["n=-1"], "for_s": 86_400}
        reply = await self._write("data.put", store="t", ops=[{"claim": claim}])
        self._claimed += [row["id"] for row in reply["claimed"]]
        self.counts["claims"] += 1

    async def _publish(self):
        began = self._time()
        head = (await self._send("read", "artifact.show", artifact="k"))["version"]
        self._saw("head", began, "read", head - 1 or None)
        text = f"{self._random.random()}" + "x" * self._large * (head % 5 == 0)
        began, files = self._time(), [{"path": "a", "text": text}]
        if reply := await self._write("artifact.publish", key="k", base_version=head, files=files):
            assert reply["version"] == head + 1 not in self._published
            self._published[head + 1] = text
            self._saw("head", began, "add", 1)
