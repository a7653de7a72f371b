"""Makes an item with `--plan` wait for a person's approval before work begins.

1. The tracker stores which items wait (work/tracker/plans.py). It decides that with each write.
2. limits.py: a turn on such an item gets only harmless tools, and is told to plan.
3. proposals.py: the answer of that turn becomes the plan's text.
4. requests.py: a person is asked, and their answer is written to the tracker. rules.py decides.
5. That record wakes the assignees. It is also an act in the lineage (checks/machine/consent.py).
"""
