"""How an operator watches a node: alarms, metrics and spans."""
