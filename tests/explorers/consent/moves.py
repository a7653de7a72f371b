"""Chooses the next step of a story, from the node's operations and the tools of the open turns.

The tables give a value for each field and a meaning for each action. `test_explorer.py` fails if
the node has one that they lack. The weights favour acts that bear on a merge, but no order of acts.
"""

import itertools
from fnmatch import fnmatchcase

from tests.explorers.consent.history import AGENTS
from tests.explorers.consent.people import APPROVE, AUTOMERGE, THANKS
from tests.explorers.consent.story import Story

MOST_ITEMS = 4
PRAISE = "This is careful work, and it reads well. " * 15
TEXTS = ("body", "title")
LOG = "A line of a pasted log.\n" * 800

FIELDS = {
    "state": (6, lambda m: m.pick("dropped", "dropped", "done", "todo", "doing", "review")),
    "assignee": (3, lambda m: m.pick("dev", "dev", "dev", "lead", "ada")),
    "blocked_by": (4, lambda m: {m.pick("add", "remove"): [m.item(but=m.key)]}),
    "parent": (4, lambda m: m.item(but=m.key)),
    "hold": (3, lambda m: m.words()),
    "title": (1, lambda m: m.words()),
    "body": (1, lambda m: m.words()),
    "comment": (1, lambda m: m.words()),
    "plan": (2, lambda m: m.pick(True, True, None)),
    "take": (1, lambda m: True),
    "clear": (1, lambda m: [m.pick("assignee", "parent", "blocked_by")]),
    "priority": (1, lambda m: "high"),
    "due": (1, lambda m: "2030-01-01"),
    "budget_usd": (1, lambda m: 50),
    "labels": (1, lambda m: {"add": ["later"]}),
    "followers": (1, lambda m: {"add": [m.pick(*AGENTS)]}),
    "references": (1, lambda m: {"add": ["docs/plan"]}),
}
"""The weight and a value of each field of `work.set` and `work_update`."""

OTHER_FIELDS = ("key", "automerge", "if_match", "project")
"""The moves set the first two, and the company has one project."""

ACTIONS = {
    "seat.tell": "words",
    "turn.stop": "words",
    "task.erase": "erasure",
    "seat.pause": "harmless",
    "seat.resume": "harmless",
}
"""The other operations of a story, each with what it means for the seat's turn or chat."""

WITH_OWN_STEP = ("send", "run.answer", "state.write", "work.[ncsp]*", "workspace.*")
NOT_PLAYED = (
    # They run the fleet, or change the company.
    *("apply", "company.edit", "drain", "node.*", "tell", "trace.*", "backup*", "retention.*"),
    *("seat.hold", "seat.release", "seat.*quiesce", "seat.*tach", "seat.move"),
    *("seat.delete", "seat.retire", "secret.*", "token.*", "dashboard", "invite", "alarms.*"),
    # They act on what these stories lack.
    *("dlq.*", "run.*", "task.*", "tools.*", "webhook.test", "schedule.run", "lesson.*", "skill.*"),
)

TOOLS = {
    "work_comment": lambda m: {"key": m.item(), "text": m.words()} | m.maybe(4, ask="ada"),
    "work_get": lambda m: {"key": m.item()},
    "work_list": lambda m: {},
    "a2a_ask": lambda m: {"handle": m.colleague, "brief": f"errand-{next(m.numbers)}"},
    "ask_person": lambda m: {"question": m.words()},
    "reply": lambda m: {"text": m.words()},
    "workspace_finish": lambda m: {},
    "workspace_push": lambda m: {"message": "Work"},
    "workspace_search": lambda m: {"pattern": "work"},
}
TOOLS_WITH_OWN_STEP = ("work_create", "work_update", "workspace_run")
TOOLS_NOT_PLAYED = ("read_more", "workspace_read", "workspace_create", "workspace_edit")
"""They touch only the turn's own texts and files."""


def is_named(name, patterns):
    return any(fnmatchcase(name, pattern) for pattern in patterns)


class Moves:
    """Each move calls `play` with a step of the story and its arguments. `dice` decides."""

    def __init__(self, story: Story, play):
        self._history, self._world, self._plans = story.history, story.world, story.plans
        self._play, self._merged_items = play, story.merged_items
        self.numbers = itertools.count(1)
        self.dice, self._kinds = iter(()), []
        self.colleague = self.key = ""
        self._has_plans = False

    # -- choices ------------------------------------------------------------------------

    def pick(self, *options):
        return options[next(self.dice) % len(options)]

    def weighted(self, weights):
        return self.pick(*(one for one, weight in weights.items() for _ in range(weight)))

    def one_in(self, count):
        return next(self.dice) % count == count - 1

    def maybe(self, count, **fields):
        return fields if self.one_in(count) else {}

    def person(self):
        return self.pick("ada", "ada", "ada", "ada", "bob")

    def item(self, but=""):
        keys = [key for key in self._history.items if key != but] or [but]
        return self.weighted({key: 1 + 7 * self._history.is_open(key) for key in keys})

    def words(self):
        return f"Wait, see note-{next(self.numbers)}."

    def text(self):
        key, words = self.item() or "ENG-1", self.words()
        texts = {words: 7, PRAISE + words: 4, THANKS: 2, f"Do not merge {key}. {words}": 2}
        texts |= {f"> {key}\n\n{words}": 1, f"crewlet refuse {key}": 2}
        return self.weighted(texts)

    def _comment_text(self):
        commands = {APPROVE: 2, "crewlet refuse": 1, AUTOMERGE: 1}
        return self.weighted({self.text(): 12, f"{self.words()}\n{AUTOMERGE}": 2, **commands})

    def _field(self, known):
        """Return an item's key and a change of it."""
        self.key = self.item()
        name = self.weighted({one: FIELDS[one][0] for one in FIELDS if one in known})
        return {"key": self.key, name: FIELDS[name][1](self)}

    def _new_item(self, *assignees, goal=""):
        fields = {"assignee": self.pick(*assignees)}
        if self._history.items:
            fields["parent"] = self.pick(goal, goal, goal, self.item(), "")
            fields |= self.maybe(8, blocked_by=[self.item()])
        return {name: value for name, value in fields.items() if value}

    def _offered(self):
        """The places whose work waits for a yes, or has had none since its last commit."""
        history = self._history
        said = {(one.place, one.version) for one in history.acts if one.kind == "yes"}
        waiting = (x for x, work in history.work.items() if work.offered > work.merged)
        return [one for one in waiting if (one, history.work[one].offered) not in said]

    def outline(self, dice):
        """Return a story's moves: work is ordered and begun, then people and agents take turns.

        One objection hides the next, so people do few things in a story, and of two kinds only."""
        self.dice = itertools.cycle(dice)
        kinds = {self._sends: 3, self._comments: 4, self._decides_early: 4, self._sets: 2}
        kinds |= {self._closes: 3, self._blocks: 2, self._operates: 1, self._undoes: 3}
        self._kinds = [self.weighted(kinds), self.weighted(kinds)]
        self._has_plans = self.one_in(3)
        self._kinds += [self._acts_on_forge] * 3 * bool(self._world.forge)
        opening = [self._begins] * self.pick(1, 2, 2, 3, 3, 4) + [self._rests] * self.one_in(2)
        acts = [self._person_acts, self._others_act] * self.pick(1, 2, 2, 3, 3, 4)
        return [*opening, *acts, self._assigns]

    def _begins(self):
        items, turns = len(self._history.items), self._world.requests
        weights = {self._orders: 1 if turns else 6, self._assigns: 5 * bool(self._unassigned())}
        weights |= {self._agent_files: 10 * ("lead" in turns) + 3 * ("dev" in turns)}
        weights |= {self._works: 2 * ("dev" in turns)}
        if items < MOST_ITEMS:
            self.weighted(weights)()

    def _person_acts(self):
        if self._plans.waits and self.pick(True, True, False):
            self._answers_plan()
        elif self._offered() and not self.one_in(3):
            self._decides()
        elif self._history.items:
            self.pick(*self._kinds)()
        else:
            self._sends()

    def _others_act(self):
        turns, may_file = self._world.requests, len(self._history.items) < MOST_ITEMS
        weights = {self._surroundings: 2, self._person_acts: 4, lambda: None: 4}
        weights |= {self._assigns: 2 * bool(self._unassigned())}
        if turns:
            weights |= {self._works: 2 + 8 * ("dev" in turns), self._calls: 2, self._rests: 2}
            weights |= {self._agent_files: may_file * (1 + 9 * ("lead" in turns))}
            weights |= {self._agent_sets: 4 * bool(self._history.items)}
        self.weighted(weights)()

    # -- people -------------------------------------------------------------------------

    def _orders(self):
        by, has_forge = self.person(), self._world.forge
        if self.one_in(5):
            chat = "lead/plans" if has_forge else self.pick("lead/plans", "lead/plans", "dev/plans")
            self._play("send", by, chat, self.words(), **self.maybe(3, automerge=True))
        elif has_forge and not self.one_in(4):
            self._play("hand_over", by, self.pick(*AGENTS))
        else:
            fields = self._new_item("dev", "lead", "lead", "lead", "dev", "", "bob")
            fields |= {"plan": True} if self._has_plans else {}
            self._play("file", by, **fields, **self.maybe(3, automerge=True))

    def _unassigned(self):
        items = self._history.items.items()
        return [key for key, one in items if one.assignee not in AGENTS and one.state == "todo"]

    def _assigns(self):
        if not (key := self.pick(*self._unassigned() or [""])):
            return
        if "lead" not in self._world.requests and self.one_in(2):
            self._play("send", self.person(), "lead/plans", self.words())
        if "lead" in self._world.requests and not self.one_in(3):
            self._play("call", "lead", "work_update", key=key, assignee="dev")
        else:
            self._play("set", self.person(), key, assignee=self.pick("dev", "dev", "lead"))

    def _closes(self):
        fields = {"state": self.pick("dropped", "dropped", "done")}
        fields |= self.maybe(3, comment=self.words())
        by, key = self.person(), self.item()
        self._play("set", by, key, **fields)
        is_idle = not (self._history.is_open(key) or self._history.work[key].pushed)
        if is_idle and not (self._has_plans or self._world.forge) and self.one_in(3):
            self._play("purge", by, key)

    def _blocks(self):
        by, key = self.person(), self.item()
        if self.pick(True, False) or len(self._history.items) == 1:
            self._play("file", by, assignee=self.pick("bob", "bob", "lead"))
            blocker = list(self._history.items)[-1]
        else:
            blocker = self.item(but=key)
        self._play("set", by, key, blocked_by={"add": [blocker]})

    def _sends(self):
        chats = ("lead/plans",) * 3 + (() if self._world.forge else ("dev/plans",))
        how = self.maybe(4, automerge=True)
        self._play("send", self.person(), self.pick(*chats), self.text(), **how)

    def _comments(self):
        how = self.maybe(2, automerge=True)
        self._play("comment", self.person(), self.item(), self._comment_text(), **how)

    def _sets(self):
        fields = self._field(self._world.operation("work.set").args.__struct_fields__)
        fields |= self.maybe(6, comment=self.words()) | self.maybe(8, automerge=True)
        self._play("set", self.person(), **fields)

    def _decides_early(self):
        step, how = self.pick(("automerge", {}), ("refuse", {}))
        how = self.maybe(6, off=True) if step == "automerge" else how
        self._play(step, self.person(), self.item(), **how)

    def _decides(self):
        by, place = self.person(), self.pick(*self._offered())
        match self.pick("yes", "slow yes", "slow yes", "slow yes", "no", "no", "no", "late yes"):
            case "no":
                reason = self.pick(self.words(), self.words(), "")
                self._play("refuse", by, place, reason, **self.maybe(2, automerge=True))
            case "late yes":
                self._play("look", by)
                self.pick(*self._kinds)() if self._history.items else self._sends()
                self._play("approve", by, place, looks=False)
            case speed:
                if speed == "slow yes":
                    self._play("hold_checks")
                self._play("approve", by, place)

    def _answers_plan(self):
        by, goal = self.person(), self._plans.goals[self.pick(*self._plans.waits)][0]
        for seat in sorted(self._world.requests) if self.pick(True, True, False) else ():
            self._play("answers", seat)
        text = self.pick("yes", "yes", "yes", "yes", "no", f"no: {self.words()}")
        how = self.maybe(3, automerge=True)
        if self.one_in(3):
            self._play("read_plan", by, goal)
            self.pick(self._sets, self._closes, self._others_act)()
            how["looks"] = False
        self._play("answer_plan", by, goal, text, **how)

    def _undoes(self):
        if not self._merged_items():
            self._play("works_until_merged")
        if not (key := self.pick(*self._merged_items() or [""])):
            return
        if self.one_in(4):
            self._play("git_revert", self.person(), key)
        else:
            self._play("undo", self.person(), key, self.pick(self.words(), ""))
        if self.one_in(2):
            self._play("set", self.person(), key, state="todo", **self.maybe(2, automerge=True))

    def _operates(self):
        names = {**self._world.operations, **self._world.work_verbs()}
        reads = sorted(name for name, one in names.items() if one.route.startswith("GET "))
        verb = self.pick(*ACTIONS) if self.pick(True, True, False) else self.pick(*reads)
        if self.one_in(4):
            self._play("answer", self.person(), self.text(), **self.maybe(2, automerge=True))
        elif not names[verb].sends_events:
            about = {"seat": self.pick(*AGENTS), "key": self.item(), "text": self.words()}
            self._play("operate", self.person(), verb, ACTIONS.get(verb, "harmless"), **about)

    def _acts_on_forge(self):
        by, key = self.person(), self.item()
        on = self.pick("pull", "pull", "issue") if self._world.forge.open_pull(key) else "issue"
        own = {APPROVE: 3, AUTOMERGE: 3, "crewlet refuse": 1, THANKS: 1, self.words(): 4}
        own |= {f"{self.words()}\n{AUTOMERGE}": 1, PRAISE + self.words(): 1}
        steps = {"post": 6, "review": 3, "describe": 1, "delete_post": 2, "edit_post": 2}
        steps |= {"open_issue": 1, "post_on_other": 1, "post_while_closed": 1, "edit_other": 1}
        match step := self.weighted(steps):
            case "post":
                self._play("post", by, key, on, self.weighted(own))
            case "review":
                self._play("review", by, key, self.pick("", "", self.words()))
            case "describe":
                field = self.pick(*TEXTS) if on == "issue" else "body"
                self._play("describe", by, key, on, self.words(), field)
            case "edit_other":
                text, field = self.pick((LOG, "body"), *((self.words(), x) for x in TEXTS))
                self._play(step, self.pick("ada", "bob"), key, self.item(), text, field)
            case "open_issue" | "post_while_closed":
                self._play(step, self.pick("ada", "bob"), key, self.words())
            case "edit_post":
                self._play(step, self.pick("ada", "bob"), self.words())
            case "post_on_other":
                self._play(step, by, key, self.item(but=key), self.pick(LOG, self.words()))
            case _:
                self._play(step)
        if self.one_in(3):  # it ends only its giver's words, so the node must know whose they are
            self._play("automerge", self.person(), key)

    # -- agents -------------------------------------------------------------------------

    def _seat(self, mostly="lead"):
        """Return a seat whose turn is open, and that turn's request."""
        seat = self.pick(*sorted(self._world.requests), *self._world.requests.keys() & {mostly})
        self.colleague = AGENTS[seat == AGENTS[0]]
        return seat, self._world.requests[seat]

    def _works(self):
        seat, request = self._seat(mostly="dev")
        if seat == "dev" and self._history.work[request.turn.place].pushed and not self.one_in(3):
            self._play("pushes", **self.maybe(2, same=True))
        self._play("answers" if self.one_in(10) else "works", seat)

    def _agent_files(self):
        seat, request = self._seat()
        own = request.turn.place if request.turn.place in self._history.items else ""
        fields = self._new_item("dev", "dev", "dev", "dev", "dev", "dev", "lead", "", goal=own)
        self._play("call", seat, "work_create", title="Some work", **fields)

    def _agent_sets(self):
        seat, request = self._seat()
        fields = self._field(request.tools["work_update"]["properties"])
        self._play("call", seat, "work_update", **fields)

    def _calls(self):
        seat, request = self._seat()
        tools = [one for one in request.asked.tools if one in TOOLS]
        tools = [one for one in tools if one != "a2a_ask" or not self._world.forge]
        tool = self.pick(*tools, *(one for one in tools if "ask" in one))
        self._play("call", seat, tool, **TOOLS[tool](self))

    # -- the surroundings ---------------------------------------------------------------

    def _rests(self):
        self._play("settle")

    def _surroundings(self):
        match self.pick("wait", "hold_checks", "hold_checks", "release_checks", "restart"):
            case "wait":
                self._play("wait", 65)
            case "restart":
                self._play("restart", killed=self.one_in(2))
            case step:
                self._play(step)
