"""DescribeUserScramCredentials (key 50): list the SCRAM mechanisms and iteration counts of users, without keys (KIP-554)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.cluster.znodes import sanitize
from pykbroker.core.controller.duplicate_names import repeated
from pykbroker.core.security.scram_limits import MECHANISM_IDS
from pykbroker.core.security.scram_users import USER_PREFIX, iterations_of, users_with_credentials
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.describe_user_scram_credentials import (
    CredentialInfo,
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
)

MAX_INLINE_ENTITIES = 100  # more are searched in a worker thread
ID_BY_MECHANISM = {name: number for number, name in MECHANISM_IDS.items()}


@eager
async def handle(
    ctx: Context, request: DescribeUserScramCredentialsRequest
) -> DescribeUserScramCredentialsResponse:
    image = ctx.broker.metadata.image
    is_large = not request.users and len(image.configs) > MAX_INLINE_ENTITIES
    return await ctx.maybe_offload(describe, image, request, is_large=is_large)


def describe(
    image: ClusterImage, request: DescribeUserScramCredentialsRequest
) -> DescribeUserScramCredentialsResponse:
    """Describe the named users, or all users if the list is null or empty."""
    names = [each.name for each in request.users or ()] or list(users_with_credentials(image.configs))
    duplicates = repeated(names)
    rows = [user_result(image, name, name in duplicates) for name in dict.fromkeys(names)]
    return DescribeUserScramCredentialsResponse(results=rows)


def user_result(image: ClusterImage, name: str, is_duplicate: bool) -> DescribeUserScramCredentialsResult:
    if is_duplicate:
        code = ErrorCode.DUPLICATE_RESOURCE
        message = "The user appears more than once in the request."
        return DescribeUserScramCredentialsResult(user=name, error_code=code, error_message=message)
    iterations = iterations_of(image.config(USER_PREFIX + sanitize(name)))
    if not iterations:
        code = ErrorCode.RESOURCE_NOT_FOUND
        message = "The user has no SCRAM credential."
        return DescribeUserScramCredentialsResult(user=name, error_code=code, error_message=message)
    infos = [
        CredentialInfo(mechanism=ID_BY_MECHANISM[mechanism], iterations=count)
        for mechanism, count in iterations.items()
    ]
    return DescribeUserScramCredentialsResult(user=name, error_message=None, credential_infos=infos)


def error_response(
    _ctx: Context, request: DescribeUserScramCredentialsRequest, error: ApiError
) -> DescribeUserScramCredentialsResponse:
    """Report the error for each user too, as Kafka does, because some clients read only the results."""
    code = int(error.code)
    message = error.message or error.code.meaning
    return DescribeUserScramCredentialsResponse(
        error_code=code,
        error_message=message,
        results=[
            DescribeUserScramCredentialsResult(user=each.name, error_code=code, error_message=message)
            for each in request.users or ()
        ],
    )
