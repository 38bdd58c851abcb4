"""Tells schemathesis what the OpenAPI description cannot say."""

import schemathesis


@schemathesis.hook
def before_call(context, case, kwargs):
    """Avoids responses that are meant to take long or never end."""
    body = case.body
    if isinstance(body, dict):
        if body.get("follow") is True:
            body["follow"] = False
        if type(body.get("wait_ms")) is int and 0 < body["wait_ms"] <= 300_000:
            body["wait_ms"] = 1


@schemathesis.hook
def filter_failure(context, failure, case, response):
    """Allows the two forms that the specification accepts beyond the description."""
    if failure.code != "ST201":
        return True
    body = case.body
    if isinstance(body, dict):
        # Only `value` can be signed.
        numbers = [it for name, it in body.items() if name != "value" and type(it) is int]
        return not any(2**63 <= number < 2**64 for number in numbers)
    sent = response.request.body
    return not (isinstance(sent, (bytes, str)) and sent.isspace())
