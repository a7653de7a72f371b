"""Checks an agent's work and merges it (docs/internals/adr/0032). From its claim to the merge:

1. turn/claims.py: the agent sets its item to done, which only claims that the work is finished.
2. turn/checked_turn.py, turn/review.py: after its answer, the branch's `Landing` gets that claim.
3. merging/merger.py: has the work checked (judging/), and looks for a hold (people/holds.py).
4. machine/rules.py: decides from the landing and that input what happens next.
5. merging/controller.py: stores the landing (storage/), and carries out its effects.
6. people/requests.py, consent/answers.py: a person is asked, and the answer is a further input.
7. consent/comments.py: the comment `crewlet approve` is that answer. An objection ends it.
8. background/lander.py: outside any turn, merges what is approved. git/pushing.py makes the push.
9. machine/pull_rules.py: with `workspace.forge`, a pull request replaces that push.

Three more functions can void an approval:

- `_apply_to_landing` in consent/comments.py, if it could mean either of two branches;
- `copy_post` in forge/copying.py, if it is an edit or came too early;
- `_said_to` in approvals/answers.py, in a chat.

machine/approvals.py decides whether a review on the forge counts as an approval.

recording/ stores what people do outside the tracker. lineage/ lists all that they have done
wherever the work comes from, and machine/consent.py answers each question about an approval or an
objection from that list. consent/ takes their `automerge` and no, and replies to their comments.

Before the turn, turn/start.py chooses the branch. Before each check, git/own_work.py takes off it
what the base has lost. With `workspace.reviewer`, turn/reviewer.py comes between a pass and a
person. background/ also reports passed work that no turn takes up, and deletes merged branches.

setup.cfg lists the folders as layers: each imports only from those below it.
"""
