"""DeleteTopics: removes topics with their records and settings, by name or by id; each stands for itself.

The brokers' own topics can be deleted like any other, as in Kafka; they are made anew when they are needed.

Versions: 3+ TOPIC_DELETION_DISABLED, before that INVALID_REQUEST. 5+ messages, THROTTLING_QUOTA_EXCEEDED
(KIP-599). 6+ by id too (KIP-516).
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import NamedTuple

from pykbroker.api.context import Context
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.controller.duplicate_names import distinct, repeated
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.delete_topics import DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse

ZERO_ID = bytes(16)
Wanted = tuple[str | None, bytes]  # name, id


class Refusal(NamedTuple):
    """shown: name and id in the answer."""

    shown: Wanted
    error: ApiError


FIRST_TO_KNOW_QUOTAS = 5


async def handle(ctx: Context, request: DeleteTopicsRequest) -> DeleteTopicsResponse:
    if not ctx.broker.config.boolean("delete.topic.enable"):
        return await ctx.compute(refuse, ctx, request, _disabled(ctx.version))
    image: ClusterImage = ctx.broker.metadata.image
    refused, names, ids = await ctx.compute(_sort, image, request)
    outcome = await ctx.broker.controller.topics.delete(names, ids, ctx.changes_topics(FIRST_TO_KNOW_QUOTAS))
    return await ctx.compute(_answer, ctx, image, refused, names, ids, outcome)


def _answer(
    ctx: Context,
    image: ClusterImage,
    refused: dict[Wanted, Refusal],
    names: Iterable[str],
    ids: Container[str],
    outcome: Iterable[ApiError | None],
) -> DeleteTopicsResponse:
    results = [_result(*refusal) for refusal in dict.fromkeys(refused.values())]
    for name, error in zip(names, outcome, strict=True):
        reports_id = name in ids or ctx.broker.config.behavior.reports_id_of_deleted_topic
        topic = image.topics.get(name) if reports_id else None
        if name in ids and error is not None and error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            error = _unknown_id()  # somebody else was faster
        results.append(_result((name, ZERO_ID if topic is None else topic.topic_id), error))
    return DeleteTopicsResponse(responses=results)


def _sort(
    image: ClusterImage, request: DeleteTopicsRequest
) -> tuple[dict[Wanted, Refusal], list[str], dict[str, bytes]]:
    """What is refused, the names of the topics that are to go, and the ids of those that were asked for by id."""
    wanted = _wanted(request)
    refused = _check(image, wanted)
    names: dict[str, None] = {}
    ids: dict[str, bytes] = {}
    for each in distinct(wanted):
        if each not in refused:
            name, topic_id = each
            if name is None:
                name = image.topic_names[topic_id]
                ids[name] = topic_id
            names[name] = None
    return refused, list(names), ids


def refuse(ctx: Context, request: DeleteTopicsRequest, error: ApiError) -> DeleteTopicsResponse:
    """The answer to a request that failed as a whole."""
    return _all_refused(_wanted(request), error)


def _wanted(request: DeleteTopicsRequest) -> list[Wanted]:
    return [(name, ZERO_ID) for name in request.topic_names] + [
        (each.name, each.topic_id) for each in request.topics
    ]


def _check(image: ClusterImage, wanted: list[Wanted]) -> dict[Wanted, Refusal]:
    """Those that cannot be deleted as they are asked for; one asked for by name and by id is answered once."""
    refused: dict[Wanted, Refusal] = {}
    asked_by: dict[str, Wanted] = {}
    twice = repeated(wanted)
    for each in distinct(wanted):
        name, topic_id = each
        known = image.topic_names.get(topic_id) if name is None else name
        if name is None and topic_id == ZERO_ID:
            error = _invalid("Neither topic name nor id were specified.")
        elif name is not None and topic_id != ZERO_ID:
            error = _invalid("You may not specify both topic name and topic id.")
        elif known is None:
            error = _unknown_id()
        elif known in asked_by:
            before = asked_by[known]
            error = _invalid("The provided topic name maps to an ID that was already supplied.")
            refused[each] = refused[before] = Refusal((known, max(topic_id, before[1])), error)
            continue
        else:
            asked_by[known] = each
            if each not in twice:
                continue
            error = _invalid(f"Duplicate topic {'name' if name is not None else 'id'}.")
        refused[each] = Refusal(each, error)
    return refused


def _unknown_id() -> ApiError:
    return ApiError(ErrorCode.UNKNOWN_TOPIC_ID, "There is no topic with this id.")


def _invalid(message: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_REQUEST, message)


def _disabled(version: int) -> ApiError:
    code = ErrorCode.INVALID_REQUEST if version < 3 else ErrorCode.TOPIC_DELETION_DISABLED
    return ApiError(code, "Topic deletion is disabled: start the broker with delete.topic.enable=true.")


def _all_refused(wanted: list[Wanted], error: ApiError) -> DeleteTopicsResponse:
    return DeleteTopicsResponse(responses=[_result(each, error) for each in distinct(wanted)])


def _result(wanted: Wanted, error: ApiError | None) -> DeletableTopicResult:
    result = DeletableTopicResult(name=wanted[0], topic_id=wanted[1])
    if error is not None:
        result.error_code = int(error.code)
        result.error_message = error.message or error.code.meaning
    return result
