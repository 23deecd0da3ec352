"""The three ways in which a message can fail. Each has its own response."""


class Rejected(Exception):
    """The message cannot be applied, and has had no effect. An operator reads the text. The response is 422."""


class Unavailable(Exception):
    """Nothing has been changed, and a later attempt may succeed. The response is 503."""


class Unfinished(Exception):
    """Some steps may have been done, and the repeated message continues with the rest. The response is 500."""
