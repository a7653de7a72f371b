"""What a node serves to the dashboard: the API and the live stream.

Of `node`, it may import `seats`, `verbs`, `webhooks` and the files beside it.
"""
