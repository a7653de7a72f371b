"""`make eval`: the tasks of `crewlet eval` with two real models, beside a bare loop."""
