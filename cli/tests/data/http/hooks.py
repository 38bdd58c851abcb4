"""Adapts schemathesis to the documented behaviour of the server."""

import schemathesis
from schemathesis.core.failures import AcceptedNegativeData


@schemathesis.hook
def before_call(context, case, kwargs):
    """Avoids waiting for responses that are meant to take long or never end."""
    body = case.body
    if isinstance(body, dict):
        if body.get("follow") is True:
            body["follow"] = False
        if type(body.get("wait_ms")) is int and 0 < body["wait_ms"] <= 300_000:
            body["wait_ms"] = 1


@schemathesis.hook
def filter_failure(context, failure, case, response):
    """Lets the server accept a `limit` of 64 unsigned bits, which OpenAPI's `int64` excludes."""
    body = case.body
    if not isinstance(failure, AcceptedNegativeData) or not isinstance(body, dict):
        return True
    limit = body.get("limit")
    if type(limit) is not int or not 2**63 <= limit < 2**64:
        return True
    # Anything else that is wrong with the body must still be refused.
    return not any(it.is_valid({**body, "limit": 1}) for it in case.operation.body)
