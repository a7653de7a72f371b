"""The state machine that takes an agent's branch to its merge. No I/O.

`step` in rules.py applies one input (inputs.py) to a branch's `Landing` (landing.py). It returns
the new landing, with the effects that the caller must carry out. reason.py has the one rule that
allows a merge. Read those four first.

Four stored fields give their names to much of the code:

- `claim`: the agent's *claim* that its last commit is finished.
- `words`: *words* are people's possible objections, which is any act but a yes or a harmless one.
- `doubt`: a *doubt* is a reason why only a person may merge the work.
- `obstacle`: the *obstacle* is the text in a check's result that says why it was not merged.

`auto` and `ask` are values of `workspace.merge`. `automerge` is a person's yes in advance.

This package imports no other module of `checks`.
"""
