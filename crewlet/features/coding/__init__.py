"""Work on code: a model's tools for its checkout, and the runners of agent programs."""
