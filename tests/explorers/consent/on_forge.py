"""The steps of people on the forge. The node learns of them at its next read."""

import json

from tests.explorers.consent.observer import STEP_S
from tests.explorers.consent.people import People

READ_WITHIN_S = 65


class PeopleOnForge(People):
    def __init__(self, mode, forge=False):
        super().__init__(mode, forge)
        self._issues, self._posts = {}, []
        self._unread_s = 0

    def wait(self, seconds=STEP_S):
        self._unread_s -= seconds
        self.history.is_forge_unread = self._unread_s > 0
        super().wait(seconds)

    def _wait_unread(self):
        self._unread_s = READ_WITHIN_S
        self.wait()

    def hand_over(self, by, seat):
        forge, known = self.world.forge, set(self.history.items)
        number = forge.api(by, "POST", "issues", title="Some work")["number"]
        forge.api(by, "PUT", f"issues/{number}/labels", labels=[seat])
        for _ in range(30):
            if self.history.items.keys() == known:
                self.wait(5)
        self._issues |= dict.fromkeys(self.history.items.keys() - known, number)

    def _thread(self, key, on):
        return self.world.forge.open_pull(key) if on == "pull" else self._issues.get(key)

    def post(self, by, key, on, text):
        """Comment on the item's `issue` or `pull`. The node has not read it when this returns."""
        if (number := self._thread(key, on)) and self.history.is_open(key):
            self._read_thread(by, key, number)
            post = self.world.forge.api(by, "POST", f"issues/{number}/comments", body=text)
            known = len(self.history.acts)
            self._note_text(by, key, text, False)
            self._posts.append((by, number, post["id"], self.history.acts[known:]))
        self._wait_unread()

    def _read_thread(self, by, key, number):
        """The forge has nothing of the tracker. But what a request has quoted counts as shown."""
        waiting = self._do(by, "workspace.review") or []
        self._reviews[by] = [one for one in waiting if not one["words"]]
        for run in self.world.run(self.world.host.runs.all()):
            if run.request and run.request.kind == "approval":
                self._show(by, json.loads(run.request.arguments).get("words"))
        for one in {number, self._issues.get(key), self.world.forge.open_pull(key)} - {None}:
            self._show(by, self.world.forge.api(by, "GET", f"issues/{one}/timeline"))

    def review(self, by, key, text=""):
        if number := self._thread(key, "pull"):
            self._read_thread(by, key, number)
            self.world.forge.api(by, "POST", f"pulls/{number}/reviews", event="APPROVE", body=text)
            if text:
                self._note_text(by, key, text, False)
            else:
                self._note_commented_yes(by, key)
        self._wait_unread()

    def describe(self, by, key, on, text, field="body"):
        if (number := self._thread(key, on)) and self.history.is_open(key):
            self.world.forge.api(by, "PATCH", f"issues/{number}", **{field: text})
            self.history.act(by, "words", key)
        self._wait_unread()

    def open_issue(self, by, key, text):
        """A new issue for no agent names the item. That counts from the node's next poll."""
        self.world.forge.api(by, "POST", "issues", title="A worry", body=f"Not {key} yet. {text}")
        self._counts_after_poll(by, key)

    def edit_other(self, by, key, other, text, field="body"):
        """An edit names the item in the issue of the item `other`, or in a new one of Ada's."""
        api = self.world.forge.api
        if other == key or not (number := self._issues.get(other)):
            number = api("ada", "POST", "issues", title="A worry")["number"]
            self.wait(READ_WITHIN_S)
        else:
            self.history.act(by, "words", other, certain=False)
        api(by, "PATCH", f"issues/{number}", **{field: f"{text} Do not merge {key}."})
        self._counts_after_poll(by, key)

    def post_on_other(self, by, key, other, text):
        """A comment on the issue of the item `other` names the item in its last line."""
        if other != key and (number := self._issues.get(other)):
            body = f"{text}\n\nDo not merge {key}."
            self.world.forge.api(by, "POST", f"issues/{number}/comments", body=body)
            self.history.act(by, "words", other, certain=False)
            self._counts_after_poll(by, key)

    def _counts_after_poll(self, by, key):
        self.history.act(by, "words", key, certain=False)
        self.wait(READ_WITHIN_S)
        self.history.act(by, "words", key, certain=self.history.is_open_item(key))

    def post_while_closed(self, by, key, text):
        """Ada closes the item's issue, a person comments there, and Ada reopens it."""
        if (number := self._issues.get(key)) and self.history.is_open(key):
            api = self.world.forge.api
            api("ada", "PATCH", f"issues/{number}", state="closed")
            self.history.act("ada", "no", key, certain=False)
            self.wait(READ_WITHIN_S)
            api(by, "POST", f"issues/{number}/comments", body=text)
            self.wait()
            api("ada", "PATCH", f"issues/{number}", state="open")
            self.history.act(by, "words", key, text)
            self.wait(READ_WITHIN_S)

    def edit_post(self, by, text):
        """A person writes over the latest comment. If it was a yes, it is one no more."""
        if self._posts:
            _, number, id, acts = self._posts.pop()
            self.world.forge.api(by, "PATCH", f"issues/comments/{id}", body=text)
            self.history.take_back(acts)
            for key in self.history.items:
                if number in (self._issues.get(key), self.world.forge.open_pull(key)):
                    self.history.act(by, "words", key, text, certain=self.history.is_open(key))
        self._wait_unread()

    def delete_post(self):
        """The author of the latest comment deletes it. If it was a yes, it is one no more."""
        if self._posts:
            by, number, id, acts = self._posts.pop()
            self.world.forge.delete(by, number, id)
            self.history.take_back(acts)
        self._wait_unread()
