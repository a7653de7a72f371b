"""The state machine that takes an agent's branch to its merge. No I/O.

`step` in rules.py applies one input (inputs.py) to a branch's `Landing` (landing.py). It returns
the new landing, with the effects that the caller must carry out. reason.py has the one rule that
allows a merge. Read those four first.

A branch usually goes through these steps:

1. The agent pushes a commit, and calls it finished. That is its *claim*.
2. The node runs the check on that commit.
3. With `workspace.merge: ask`, a person must approve the commit. With `auto`, the node asks only if
   a person may have objected, or if the change looks risky.
4. The node merges it, directly or through a pull request.

A person can also approve an item's work in advance, with `automerge`.

This package imports no other module of `checks`.
"""
