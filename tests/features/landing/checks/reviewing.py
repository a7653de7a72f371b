"""Scripts the seat `critic`, which reviews, beside the author of an item."""

import re

from tests.features.landing.checks.shop import call


def verdict(is_yes, text):
    """It copies the call that the request shows."""

    def step(key, request):
        number, yes = re.findall(r'answers (\d+) and choice "(approve \w+)"', request)[-1]
        choice = yes if is_yes else "send back"
        return call("work_comment", key=key, answers=int(number), choice=choice, text=text)

    return step


def approves(text="It does what the item asks."):
    return [verdict(True, text), "I have approved it, @dev."]


def sends_back(text):
    return [verdict(False, text), "I have sent it back."]


class Pair:
    """A plan for `Shop`. It keeps the requests of each of the two seats."""

    def __init__(self, key, author, critic):
        self.key = key
        self.author = list(author)
        self.critic = list(critic)
        self.of_author = []
        self.of_critic = []

    def __call__(self, asked):
        request = "\n".join(one["text"] for one in asked.messages)
        if "You are Critic" in asked.system:
            self.of_critic.append(request)
            step = self.critic.pop(0) if self.critic else "I have no opinion."
            return step(self.key, request) if callable(step) else step
        self.of_author.append(request)
        step = self.author.pop(0) if self.author else "Nothing is left."
        return step(self.key) if callable(step) else step
