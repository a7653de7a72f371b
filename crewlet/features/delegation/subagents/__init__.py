"""Sub-agents: tasks that a model hands to fresh contexts."""
