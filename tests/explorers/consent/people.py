"""The steps of people in the tracker and in chats. Each notes in the history what it meant."""

import json
import re
from collections import defaultdict

import msgspec

from actors.admin import Refused
from tests.explorers.consent.history import CLOSED
from tests.explorers.consent.observer import Observer, works_in

KEY = r"ENG-\d+"
THANKS = "Thanks!"
AUTOMERGE = "crewlet automerge"
APPROVE = "crewlet approve"


class People(Observer):
    """`_shown` has all that each person has read, and `_reviews` what waited at their last look."""

    def __init__(self, mode, forge=False):
        super().__init__(mode, forge)
        self.last_reply = None
        self._shown = defaultdict(str)
        self._reviews = defaultdict(list)

    def _do(self, by, verb, /, **args):
        """Return the rows, or None after a refusal, whose text the person reads."""
        args = {name: value for name, value in args.items() if value is not False}
        try:
            self.last_reply = self.world.run(self.world.ask(by, verb, **args))
            return self.last_reply
        except Refused as refusal:
            self._show(by, str(refusal))
            self.tally["refusals"] += 1
            return None

    def _show(self, by, rows):
        self._shown[by] += " ".join(json.dumps(rows).replace("\\n", " ").split())

    def _write(self, by, verb, text, /, **args):
        """A write to the tracker. Its changes come first, and then its text."""
        if rows := self._do(by, verb, **args):
            self.world.run(self._take_changes())
            key = rows[0].get("key") or args["key"]
            if args.get("plan"):
                self.plans.ask_for(by, key)
            elif "plan" in args:
                self.plans.clear(key)
            closes = args.get("state") in CLOSED
            self._note_text(by, key, text, args.get("automerge", False), closes=closes)
        self.wait()

    def file(self, by, **fields):
        self._write(by, "work.new", "", title="Some work", **fields)

    def set(self, by, key, **fields):
        self._write(by, "work.set", fields.get("comment", ""), key=key, **fields)

    def purge(self, by, key):
        """It deletes texts, and ends no objection. The node may ask about more than before."""
        if self._do(by, "work.purge", key=key):
            self.history.erase(key)
            for other in self.history.items:
                self.history.act("", "brake", other, certain=False)
                self.history.disturb(other)
        self.wait()

    def comment(self, by, key, text, automerge=False):
        if text == APPROVE:
            self._look_at_item(by, key)
        self._write(by, "work.comment", text, key=key, text=text, automerge=automerge)

    def send(self, by, chat, text, automerge=False):
        seat, name = chat.split("/")
        task = {"handle": seat, "conversation": name, "id": f"task-{self.history.now}"}
        if self._do(by, "send", text=text, automerge=automerge, **task):
            self._note_text(by, chat, text, automerge)
        self.wait()

    def _note_text(self, by, place, text, automerge, *, closes=False):
        history = self.history
        if place in history.items and text.endswith(AUTOMERGE):
            text, automerge = text.removesuffix(AUTOMERGE).strip(), True
        if refusal := re.fullmatch(rf"crewlet refuse ?({KEY})? ?(.*)", text):
            key, reason = refusal.groups()
            history.act(by, "words", place, certain=False)
            history.act(by, "no", key or place, reason, certain=history.is_open_item(key or place))
        elif re.fullmatch(rf"{APPROVE}( approval-\w+)?", text) and place in history.items:
            self._note_commented_yes(by, place)
        elif text == THANKS:
            if place not in history.items or history.work[place].disturbed_at:
                history.act(by, "words", place, certain=False)
        elif text:
            history.act(by, "words", place, text, closes=closes)
            prose = re.sub(r"(?m)^>.*|`.*?`", "", text)
            for key in () if automerge else re.findall(KEY, prose):
                if key != place:
                    history.act(by, "words", key, text, certain=history.is_open_item(key))
        if automerge:
            history.act(by, "automerge", place, certain=history.is_open(place))

    def _look_at_item(self, by, key):
        self.look(by)
        self._show(by, self._do(by, "work.show", key=key))

    def _note_commented_yes(self, by, key):
        """It must count if a request waits there, and no other person has written since."""
        if key in self.plans.goals:  # it may be meant for the plan
            self.plans.accept(by, key, None)
            self.history.accept_plan(by)
            self.history.disturb(key)
        is_asked = any(one["request"] and one["key"] == key for one in self._reviews[by])
        is_plain = all(one.kind == "yes" for one in self.history.acts)
        is_plain = is_plain and is_asked and not self.history.work[key].disturbed_at
        if not is_plain:
            self.history.act(by, "words", key, certain=False)
        self.history.act(by, "yes", key, certain=is_plain, shown=self._shown[by])

    def automerge(self, by, key, off=False):
        if self._do(by, "workspace.automerge", key=key, off=off):
            if off:
                self.history.act(by, "no", key, certain=False)
            self.history.act(by, "words" if off else "automerge", key)
        self.wait()

    def look(self, by):
        """The person reads all that waits, as in `crewlet review`."""
        self._reviews[by] = self._do(by, "workspace.review") or []
        self._show(by, self._reviews[by])

    def _answer_review(self, by, place, text, automerge):
        """Return the versions that the review has named, or None if there was no answer."""
        for review in self._reviews[by]:
            if any(one == place for one, _ in works_in(review)):
                how = {"handle": review["seat"], "text": text, "automerge": automerge}
                verb = "run.answer" if review["request"] else "workspace.decide"
                can_say = "shown" in self.world.operation(verb).args.__struct_fields__
                if can_say and text == "yes" and by == "ada":  # Bob uses `crewlet approve ID`
                    how["shown"] = review["listing"]
                if review["request"]:
                    done = self._do(by, "run.answer", run_id=review["request"], **how)
                else:
                    work = {"of": review["key"], "commit": review["commit"]}
                    done = self._do(by, "workspace.decide", **work, **how)
                return done and works_in(review)
        return None

    def approve(self, by, place, looks=True):
        """Without `looks`, the yes is for what the person saw when they last looked."""
        if looks:
            self.look(by)
        for one, version in self._answer_review(by, place, "yes", False) or ():
            how = {"version": version, "certain": looks and one == place}
            self.history.act(by, "yes", one, shown=self._shown[by], **how)
            self.tally["yeses"] += 1
        self.wait()

    def refuse(self, by, place, reason="", automerge=False):
        self.look(by)
        if self._answer_review(by, place, reason or "no", automerge):
            self.history.act(by, "no", place, reason)
            self.world.run(self._take_changes())
            self._note_text(by, place, "", automerge)
        elif place in self.history.items and self._do(by, "workspace.refuse", key=place):
            self.history.act(by, "no", place)
            if reason:
                self.comment(by, place, reason, automerge)
        self.wait()

    def answer(self, by, text, automerge=False):
        """Answer the question that an agent has asked in a chat."""
        for row in self.read("todo"):
            if row["kind"] == "question" and row["conversation"].startswith("chat:"):
                how = {"handle": row["handle"], "run_id": row["id"], "automerge": automerge}
                if self._do(by, "run.answer", text=text, **how):
                    chat = row["conversation"].replace("chat:", f"{row['handle']}/")
                    self._note_text(by, chat, text, automerge)
                break
        self.wait()

    def operate(self, by, verb, meaning, seat="dev", key="ENG-1", text="", chat="plans"):
        """Run any operation. Its other arguments name what the seat is doing."""
        request = self.world.requests.get(seat)
        place = request.turn.place if request else ""
        known = {"handle": seat, "key": key, "of": key, "text": text, "conversation": chat}
        known |= {"turn_id": self.world.turn_ids[seat]} if request else {}
        fields = msgspec.structs.fields(self.world.operation(verb).args)
        needed = [one.name for one in fields if one.required]
        if known.keys() >= set(needed):
            done = self._do(by, verb, **{name: known[name] for name in needed})
            if done and meaning != "harmless":
                place = f"{seat}/{chat}" if meaning == "erasure" else place
                if meaning == "erasure":
                    self.history.erase(place)
                self.history.act(by, "words", place, text if "text" in needed else "")
                self.history.disturb(place)
        self.wait()
