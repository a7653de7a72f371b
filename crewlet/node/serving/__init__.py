"""What a node serves to the dashboard: the API and the live stream.

From `crewlet.node` it may import only `seats/`, `verbs/`, `webhooks/` and the top-level modules.
"""
