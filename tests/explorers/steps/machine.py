"""Draws a program, and then one act after another."""

import sys
from contextlib import closing
from random import Random

from hypothesis import strategies as st
from hypothesis.stateful import initialize, rule

from tests.explorers import Explorer
from tests.explorers.steps import program as p
from tests.explorers.steps.draws import DAY_S, Programs
from tests.explorers.steps.shrink import shortest
from tests.explorers.steps.story import Act, Story

ACTS = {
    "crash": 6,
    "hand_off": 3,
    "outage": 1,
    "fail": 3,
    "pass_time": 3,
    "switch_off": 1,
    "signal": 8,
    "cancel": 3,
    "retry": 1,
    "block": 1,
    "decide": 4,
}

SECONDS = {
    "hand_off": (0, 0, 0.1, 10),
    "outage": (0.5, 5, 45),
    "block": (3, 60),
    "pass_time": (0.3, 2, 2, 8, 8, 8, 25, 25, 70, 800),
    "switch_off": (900, DAY_S / 2),
}

SEEDS = st.integers(0, 2**64)


class Machine(Explorer):
    STORIES, STEPS = 50, 8
    VARIES = False

    story: Story | None = None

    @initialize(seed=SEEDS)
    def begin(self, seed):
        random = Random(seed)
        program = Programs(random).draw()
        # The end of a run shares its turn with the other mail of its conversation.
        has_run = any(type(one) is p.Run for one in program)
        conversation = "" if has_run else random.choice(("", "ada"))
        self.story = Story(program, random.choice((1, 1, 2)), conversation)
        self._waits = [
            name for name, one in self.story.names.items() if type(one) in (p.Run, p.Wait)
        ]
        self._acts = {what: weight for what, weight in ACTS.items() if random.random() < 0.7}
        self._acts["pass_time"] = ACTS["pass_time"]
        if not self._waits:
            self._acts.pop("signal", None)

    @rule(seed=SEEDS)
    def act(self, seed):
        random = Random(f"{seed} {len(self.story.acts)}")
        (what,) = random.choices(list(self._acts), list(self._acts.values()))
        is_signal = what == "signal"
        self.tally["steps"] += 1
        self.story.play(
            Act(
                what,
                at=random.randint(0, random.choice((3, 10, 30))),
                task=random.randrange(len(self.story.worlds)),
                name=random.choice(self._waits) if is_signal else "",
                value=random.choice(("yes", "no")) if is_signal or what == "decide" else "",
                seconds=random.choice(SECONDS.get(what, (0,))),
            )
        )

    def teardown(self):
        if (story := self.story) is None:
            return
        try:
            with closing(story):
                if sys.exception() is None:
                    story.judge()
        except AssertionError as error:
            error.add_note(f"Shortened:\n{shortest((*story.setup, tuple(story.acts))) or 'no'}")
            raise
        finally:
            self.tally.update(story.tally)
