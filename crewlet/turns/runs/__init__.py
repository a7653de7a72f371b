"""Long runs: work that goes on after the turn that started it has ended.

A handler starts outside work and returns `Suspend`; a later turn gets the result. A request to a
person, such as an approval, is a run too. Each run is one stored row, and may hold its seat
meanwhile, so that no other turn starts.

`state_machine` has the row and its rules, and `runs` is the entry point.
"""
