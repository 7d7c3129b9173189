"""Mutants of headers, API versions and framing."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

DISPATCH = "pykbroker/api/dispatch.py"
BOUND_APIS = "pykbroker/api/dispatching/bound_apis.py"

BUGS = (
    Bug(
        "old-header-on-a-flexible-answer",
        apis=("OffsetForLeaderEpoch",),
        symptom="The OffsetForLeaderEpoch v4 response header lacks tagged fields, so clients cannot parse it.",
        blind=True,
        edits=(Edit(BOUND_APIS, "and api.key != API_VERSIONS", "and api.key not in (API_VERSIONS, 23)"),),
    ),
    Bug(
        "tags-in-a-request-header-are-refused",
        apis=(),
        symptom="A client that sends an unknown tagged field in a request header is disconnected.",
        blind=True,
        edits=(
            Edit(
                DISPATCH,
                "return skip_tagged_fields(buffer, at, min(end, at + LARGE_REQUEST_BYTES))",
                'raise WireError("there are tagged fields in the header")',
            ),
        ),
    ),
    Bug(
        "unsupported-versions-answer-names-none",
        apis=("ApiVersions",),
        symptom="The UNSUPPORTED_VERSION response of ApiVersions lists no versions, so a newer client must guess.",
        similar_issue="streamnative/kop#176",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/dispatching/bound_apis.py",
                "api_keys=[supported]",
                "api_keys=[]",
            ),
        ),
    ),
)
