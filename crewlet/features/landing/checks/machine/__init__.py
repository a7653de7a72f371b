"""The state machine that takes an agent's branch to its merge. No I/O.

A *landing* (landing.py) is the stored state of one branch. `step` in rules.py applies one input
(inputs.py) to it, and returns the new landing with the effects that the caller must carry out.
reason.py has the one rule that allows a merge. Read those four first.

Words that all files here use:

- The *base* is the branch that the work is merged into, and the *head* the work's last commit.
- A *claim* is the agent's statement that the head is finished.
- A *request* asks a person to merge; to *offer* work is to open one. A *yes* is their consent.
- An *act* (acts.py) is one thing that a person has done. consent.py decides from their list.
- *Words* are any act of a person that is neither a yes nor harmless. They end a yes.
- The *lineage* is each item and conversation that the work descends from. Words there count too.
- A *hold* is what passed work waits for. A *doubt* is a reason why only a person may merge it.
- An *obstacle* is the text in a check's verdict that says why passed work was not merged.
- `auto` and `ask` are values of `workspace.merge`. `automerge` is a person's yes in advance.
- The *lander* moves landings on outside turns. The *follower* does that for pull requests.

It may import no module of `checks` that does I/O.
"""
