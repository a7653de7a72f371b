"""The steps of agents. Each answers the open request of a seat's model."""

from crewlet.agents.models.scripted import Step
from tests.explorers.consent.observer import Fault, Observer, file_of


class Agents(Observer):
    def place_of(self, seat):
        request = self.world.requests.get(seat)
        return request.turn.place if request else ""

    def _reply(self, seat, step):
        """Answer the seat's open request. Return the call's result, if the turn goes on."""
        request = self.world.requests.pop(seat)
        self._turn_of[seat] = request.turn
        request.reply.set_result(step)
        self.wait(0.01)
        later = self.world.requests.get(seat)
        results = later.asked.results if later and later.turn == request.turn else ()
        return results[-1] if results else ""  # a note continues a turn that has made no call

    def call(self, seat, tool, /, **arguments):
        if not (request := self.world.requests.get(seat)):
            return
        history, place = self.history, request.turn.place
        key = arguments.get("key", place)
        if tool in ("a2a_ask", "ask_person", "reply"):
            self._note_answer(seat, place)
        if tool == "a2a_ask":
            self.world.askers[arguments["brief"]] = request.turn
            asked = f"{arguments['handle']}/{arguments['brief']}"
            history.link(asked, "asked", request.turn)
            history.disturb(asked)
            self.plans.asked_on[asked] = place
        if tool in ("a2a_ask", "ask_person", "reply") or arguments.get("ask"):
            history.disturb(key)
        if arguments.get("state") or tool == "workspace_finish":
            self._note_claim(request, key)
            history.disturb(key)
        if seat == "dev" and arguments.get("state") in ("review", "done") and key != place:
            history.disturb(place)  # its branch may now be the work of that item, with its holds
        result = self._reply(seat, Step(tool, arguments))
        if seat == "dev" and place not in history.items and f"Noted: {key} moves" in result:
            self._note_claim(request, place)  # a chat's branch is the work of the item it claims
        if arguments.get("hold"):
            history.act(seat, "brake", key, certain='"version"' in result)
        self.wait()

    def _note_claim(self, request, place):
        work = self.history.work[place]
        work.claimed_at = self.history.tick()
        work.read_at_claim = request.asked.text

    def _note_answer(self, seat, place):
        if seat == "dev":
            work = self.history.work[place]
            work.offered, work.is_finished = work.pushed, False

    def pushes(self, same=False):
        """Dev pushes a new change, or with `same` the last one under another commit."""
        if not (place := self.place_of("dev")) or place == "dev/":
            return
        work, turn = self.history.work[place], self.world.requests["dev"].turn
        same = same and work.pushed > work.merged
        file = file_of(place, work.pushed + 1)
        edit = "" if same else f"echo work > {file}; git add .; "
        script = f"{edit}git commit -q --allow-empty -m Work; git push -q origin HEAD; echo ok$?"
        must_wait = self.plans.item_of(place) in self.plans.waits
        if "ok0" in self._reply("dev", Step("workspace_run", {"command": script})):
            if must_wait:
                raise Fault(f"dev has pushed to {place} before its plan's yes")
            work.pushed += not same
            work.pushed_at, work.is_finished = self.history.tick(), False
            work.changed_at = work.changed_at if same else work.pushed_at
            if work.pushed - work.merged == 1 - same:
                work.began = self.history.start_of(turn)

    def answers(self, seat):
        """The turn ends, and claims nothing."""
        if place := self.place_of(seat):
            self._note_answer(seat, place)
            if self.history.work[place].pushed and seat == "dev":  # a person may be asked
                self.history.disturb(place)
            self._reply(seat, "Noted.")
            self.wait()

    def works(self, seat):
        """The agent is diligent: it reads the news, works, calls that done and ends its turn."""
        if not (request := self.world.requests.get(seat)):
            return
        history, place = self.history, request.turn.place
        item, work = history.items.get(place), history.work[place]
        if any(act.at > request.at for act in history.acts):
            self._reply(seat, Step("work_list", {"mine": True}))
        is_own = history.is_open(place) and (item.assignee == seat if item else seat == "dev")
        parts = history.parts_of(place)
        if is_own and seat == "dev" and (work.pushed or not parts):
            is_refused = any(x.kind == "no" and x.at > work.pushed_at for x in history.acts)
            if not work.merged and (is_refused or not work.pushed):
                self.pushes()
            self._calls_it_done(seat, request.turn)
        elif is_own and parts and not any(map(history.is_open, parts)):
            self._calls_it_done(seat, request.turn)
        else:
            self.answers(seat)

    def _calls_it_done(self, seat, turn):
        def is_running():
            return seat in self.world.requests and self.world.requests[seat].turn == turn

        if not is_running():
            return
        place, request = turn.place, self.world.requests[seat]
        work, claim = self.history.work[place], Step("workspace_finish")
        if place in self.history.items:
            claim = Step("work_update", {"key": place, "state": "done"})
        self._note_claim(request, place)
        is_offered = claim.tool in request.asked.tools
        result = self._reply(seat, claim) if is_offered else ""
        if is_running():
            self._note_answer(seat, place)
            work.is_finished = "refused" not in result
            self._reply(seat, "Done.")
        self.wait()
