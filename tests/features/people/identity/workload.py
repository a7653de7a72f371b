"""Changes people and uses their tokens on a fleet under faults, and judges each answer.

The seeded simulation and the chaos run both run it. Their fleets have two methods:
`call(verb, **args)` asks any node's socket and returns rows, the code of a refusal or None, and
`status(secret, line, body)` asks any node's API and returns the status, or 0.
"""

import asyncio
import itertools
from collections import Counter

from crewlet.storage.statelog.operation_id import new_op_id

COMPANY = """\
name: Company X
iam: true
handler: {command: [cat]}
roles: [{name: Chair, kind: human}, {name: Dev}, {name: Ops}]
"""
HOLDERS, RIVALS = ("p1", "p2", "p3"), ("r1", "r2")
READ, ACT = ("GET /session", None), ("POST /acts/dlq.replay", {"ids": []})
REJECTIONS = ("taken", "last_admin")
SETTLE_S = 240


class Workload:
    def __init__(self, fleet, rng, now):
        self.fleet, self.rng, self.now = fleet, rng, now
        self.counts, self.violations, self.positions = Counter(), [], []
        self.ending, self._people = False, {}

    async def start(self):
        await self.write("iam.rm", login="chair", until=("applied",))
        for login in (*HOLDERS, *RIVALS):
            await self.write(
                "iam.add", login=login, role="admin" if login in RIVALS else "operator"
            )

    async def run(self):
        """Work until `ending` is set, then compare the trail with what was acknowledged."""
        await asyncio.gather(*map(self._hold, HOLDERS), *map(self._compete, RIVALS))
        trail = await self._trail()
        own = sorted(entry["position"] for entry in trail if entry["act"] != "adopt")
        if own != sorted(self.positions):
            self.violations.append(f"the trail differs in {set(own) ^ set(self.positions)}")
        self._replay(reversed(trail))

    async def write(self, verb, until=("applied", "unchanged", *REJECTIONS), **args):
        """Repeat a write under one operation id until its outcome is known."""
        op_id = new_op_id(self.now(), self.rng)
        async with asyncio.timeout(SETTLE_S):
            while True:
                rows = await self.fleet.call(
                    "state.write", verb=verb, args={**args, "op_id": op_id}
                )
                outcome = rows[0]["outcome"] if isinstance(rows, list) else rows
                self.counts[f"write {outcome or 'without an answer'}"] += 1
                if outcome in until:
                    break
                if outcome in ("not_found", "op_used"):  # a rejection uses up the id
                    op_id = new_op_id(self.now(), self.rng)
                await asyncio.sleep(0.5)
        if outcome == "applied":
            # A node that lags may append a change that is already made, which leaves no entry.
            person = [rows[0].get(name) for name in ("id", "role", "seat", "state", "epoch")]
            if person != self._people.get(args["login"]):
                self.positions.append(rows[0]["position"])
            self._people[args["login"]] = person

    async def _hold(self, login):
        """Only this task changes its person, so it knows whether each of its tokens is valid."""
        ended = []
        for number in itertools.count():
            if self.ending:
                return
            name = f"{login}-{number}"
            rows = await self.fleet.call("token.create", name=name, role="operator", person=login)
            if isinstance(rows, list):
                for request in (READ, ACT, READ):
                    await self._probe("valid", rows[0]["token"], request, never=(401, 403))
                ended = [*ended[-2:], rows[0]["token"]]
                await self._end(login, ended[-1])
                await self._probe("ended", self.rng.choice(ended), ACT, never=(200,))
            await asyncio.sleep(self.rng.uniform(0.2, 1))
            if number >= 10:  # a person has at most 100 tokens
                await self.fleet.call("token.revoke", name=f"{login}-{number - 10}")

    async def _end(self, login, secret):
        ending, back = self.rng.choice(
            (
                (("iam.end_all", {}), None),
                (("iam.set", {"disabled": True}), ("iam.set", {"disabled": False})),
                (("iam.rm", {}), ("iam.add", {"role": "operator"})),
            )
        )
        for verb, args in filter(None, (ending, back)):
            await self.write(verb, login=login, **args)
            await self._probe("ended", secret, ACT, never=(200,))

    async def _probe(self, kind, secret, request, never):
        status = await self.fleet.status(secret, *request)
        self.counts[f"{kind} token: {status or 'no answer'}"] += 1
        if status in (*never, 500):
            self.violations.append(f"{request[0]} with a token that is {kind} gave {status}")

    async def _compete(self, login):
        """Both rivals claim one seat, and each gives up the role that one of them must keep."""
        changes = ({"seat": "chair"}, {"seat": None}, {"role": "viewer"}, {"role": "admin"})
        while not self.ending:
            await self.write("iam.set", login=login, **self.rng.choice(changes))
            await asyncio.sleep(self.rng.uniform(0, 0.5))

    async def _trail(self):
        entries, args = [], {"limit": 1000}
        async with asyncio.timeout(SETTLE_S):
            while True:
                rows = await self.fleet.call("state.read", verb="iam.trail", args=args)
                if not isinstance(rows, list):
                    await asyncio.sleep(0.5)
                    continue
                entries += rows[0]["entries"]
                if rows[0]["next"] is None:
                    return entries
                args["before"] = rows[0]["next"]

    def _replay(self, trail):
        rivals = {}
        for entry in (entry for entry in trail if entry["on"] in RIVALS):
            rivals.setdefault(entry["on"], {}).update(entry["changes"])
            seated = [one for one in rivals.values() if one.get("seat")]
            if len(seated) > 1 or all(one["role"] != "admin" for one in rivals.values()):
                self.violations.append(f"after {entry['position']} the rivals are {rivals}")
