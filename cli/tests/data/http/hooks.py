"""Keeps schemathesis from waiting for responses that are meant to take long or never end."""

import schemathesis


@schemathesis.hook
def before_call(context, case, kwargs):
    body = case.body
    if isinstance(body, dict):
        if body.get("follow") is True:
            body["follow"] = False
        if type(body.get("wait_ms")) is int and 0 < body["wait_ms"] <= 300_000:
            body["wait_ms"] = 1
