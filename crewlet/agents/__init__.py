"""Agents that act: the conversation log, tool calls, the model loop and memory."""
