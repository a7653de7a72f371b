"""Checks an agent's work and merges it (docs/internals/adr/0032). From the claim to the merge:

1. turn/claims.py: the agent sets its item to done, which is only a claim.
2. turn/checked_turn.py, turn/review.py: after its answer, the branch's landing gets the claims.
3. merging/merger.py: has the work checked (judging/), and looks for a hold (people/holds.py).
4. machine/rules.py: decides from the landing and that input what happens next.
5. merging/controller.py: stores the landing (storage/landings.py), and carries out its effects
   (merging/effects.py).
6. people/requests.py, consent/answers.py: a person is asked, and the answer is a further input.
7. consent/comments.py: the comment `crewlet approve` is that answer (machine/thread.py). Words end
   it.
8. background/lander.py: outside any turn, has merging/merger.py land what is approved.
   git/pushing.py makes the push.
9. machine/pull_rules.py: with `workspace.forge`, a pull request takes the place of that push.

Three places can still void a yes: `_take_for` in consent/comments.py if it may mean two branches,
`of_writer` in forge/copying.py if it is an edit or too early, and `_said_to` in
approvals/answers.py in a chat. machine/approvals.py decides whether a review is a yes.

lineage/ lists all that people have done wherever the work comes from, with the landings of
recording/. machine/consent.py answers each question about a yes or an objection from that list.
consent/ takes their `automerge` and no. consent/goals.py answers their words on a goal.

Before the turn, turn/start.py chooses the branch. Before each check, git/own_work.py takes off it
what the base has lost. background/upkeep.py deletes it a week after the merge.
background/leftovers.py offers or names passed work that no turn takes up.

With `workspace.reviewer`, turn/reviewer.py comes between a pass and a person.
"""
