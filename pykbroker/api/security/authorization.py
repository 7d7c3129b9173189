"""Authorization of requests before they reach their handlers.

The API table (api/served_versions.py) lists the permissions that each API requires. Denied resources are removed from the
request, and their errors are merged into the response:

    Produce(orders, salaries) --> WRITE on orders: allowed, on salaries: denied --> the handler appends to orders
                              <-- an entry for each topic, one with TOPIC_AUTHORIZATION_FAILED

If the cluster, or the request's only group or transactional ID, is denied, the whole request fails. A response that
lists resources which the request did not name, such as all topics, omits those that the client may not see.

A request acts only on a resource whose name has been authorized. ACLs have names, so a topic ID is resolved first, with
`Context.topic_name`. An ID that this broker cannot resolve gets the retriable UNKNOWN_TOPIC_ID, and never reaches the
handler. The topic may exist nevertheless: the controller to which the request would be forwarded may know it, and this
broker may learn of it while the handler waits.

Handlers authorize only the resources that cannot be found in their request, with `Context.allows`, and follow the same
rule. A broker without an authorizer does not install this wrapper.

Kafka counterpart: the AuthHelper calls in each handler of KafkaApis.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple, cast

from pykbroker.api.context import Context, HandlerResult
from pykbroker.api.dispatching.bound_apis import (
    BoundApi,
    HandlerWrapper,
    Hooks,
    build_error_response,
    call_handler,
)
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.handlers.metadata import NO_TOPICS
from pykbroker.api.security.named_resources import (
    CLUSTER_NAME,
    NO_ID,
    RESOURCE_FIELDS,
    NamePredicate,
    TopicResolver,
    filter_visible,
    first_resource_name,
    has_only_topic_ids,
    merge,
    name_getter,
    split_by_resource,
    with_field,
)
from pykbroker.api.security.operations import (
    OPERATIONS_OMITTED,
    AclOperation,
    RequiredPermission,
    ResourceType,
    is_from_follower,
)
from pykbroker.api.security.redaction import REDACTORS
from pykbroker.base.program_log import get_logger
from pykbroker.errors import ApiError
from wire.api_keys import FETCH, METADATA, PRODUCE
from wire.contents import fields_to_visit
from wire.errors import ErrorCode
from wire.schema import Field, Message, String, WireStruct

if TYPE_CHECKING:
    from pykbroker.api.security.client_authorizer import ClientAuthorizer
    from wire.messages.fetch import FetchRequest
    from wire.messages.produce import ProduceRequest

logger = get_logger(__name__)

AUTHORIZATION_ERRORS = {
    ResourceType.TOPIC: ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ResourceType.GROUP: ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ResourceType.CLUSTER: ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
    ResourceType.TRANSACTIONAL_ID: ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ResourceType.DELEGATION_TOKEN: ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
    ResourceType.USER: ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,  # user resources exist only for tokens
}
OPERATIONS_FIELDS = {
    ResourceType.TOPIC: "topic_authorized_operations",
    ResourceType.GROUP: "authorized_operations",
    ResourceType.CLUSTER: "cluster_authorized_operations",
}


def authorization_wrapper(authorizer: ClientAuthorizer) -> HandlerWrapper:
    """Return the feature."""

    def hooks(bound: BoundApi) -> Hooks:
        authorizing = AuthorizingHandler(authorizer, bound)
        return Hooks(authorizing.handle, allows=authorizing.allows_all)

    return hooks


def is_operations_field(field: Field) -> bool:
    return field.name in OPERATIONS_FIELDS.values()


SimpleCheck = tuple[AclOperation, ResourceType, str, Callable[[WireStruct], str | bytes] | None]
"""A permission, the field with its resources, and for a list the function that gets an entry's name or ID."""


def simple_checks(
    permissions: Sequence[RequiredPermission], request: Message, version: int
) -> list[SimpleCheck] | None:
    """Return the checks of a request that names only topics and single resources, or None for any other request."""
    fields = [each for each in request.fields if each.name in RESOURCE_FIELDS and version in each.versions]
    getters = {
        each.name: name_getter(each, version)
        for each in fields
        if RESOURCE_FIELDS[each.name] is ResourceType.TOPIC
    }
    is_simple = all(
        getters.get(each.name) or (each.type is String and RESOURCE_FIELDS[each.name]) for each in fields
    )
    if not is_simple or any(need.resource_type is ResourceType.CLUSTER for need in permissions):
        return None
    return [
        (need.operation, need.resource_type, each.name, getters.get(each.name))
        for need in permissions
        for each in fields
        if RESOURCE_FIELDS[each.name] is need.resource_type
    ]


class Denial(NamedTuple):
    """A denied part of a request. `need` is the missing permission, or None if the part fails for another reason."""

    request: WireStruct
    code: ErrorCode
    need: RequiredPermission | None = None


Denials = list[Denial]


def remove_records(denied: ProduceRequest) -> None:
    """Remove the denied records, which would keep the request's buffer in memory while the others are replicated."""
    for topic in denied.topic_data:
        for partition in topic.partition_data:
            partition.records = None


def is_visibly_missing(ctx: Context, name: str | None) -> bool:
    """Return whether no topic has this name, and the client may know that."""
    if name is None or name in ctx.broker.metadata.image.topics:
        return False
    return ctx.allows(AclOperation.DESCRIBE, ResourceType.TOPIC, name)


class AuthorizingHandler:
    """Authorizes the requests of one API version."""

    def __init__(self, authorizer: ClientAuthorizer, bound: BoundApi) -> None:
        self._authorizer = authorizer
        self._bound = bound
        self._handle = bound.handle
        self._permissions = bound.api.permissions
        self._redact = REDACTORS.get(bound.api.key)
        request, response = bound.api.messages()
        self._has_only_topic_ids = has_only_topic_ids(request, bound.version)
        self._request_fields, self._response_fields = (
            [
                each.name
                for each in message.fields
                if each.name in RESOURCE_FIELDS and bound.version in each.versions
            ]
            for message in (request, response)
        )
        self._simple_checks = simple_checks(self._permissions, request, bound.version)
        self._changes_response = (
            self._redact is not None
            or any(need.filters_response for need in self._permissions)
            or bool(fields_to_visit(response, is_operations_field))
        )

    @eager
    async def handle(self, ctx: Context, request: WireStruct) -> HandlerResult:
        """Pass the authorized part of the request to the handler, and add the errors of the other parts."""
        is_allowed = not ctx.is_large and self.allows_all(ctx, request)
        if is_allowed and not self._changes_response:
            return await self._handle(ctx, request)

        resolve = self._new_resolver(ctx)
        authorized: WireStruct | None = request
        denials: Denials = []
        if not is_allowed:
            authorized, denials = await ctx.maybe_offload(self._authorize, ctx, request, resolve)
        if authorized is not None and not denials and not self._changes_response:
            return await self._handle(ctx, authorized)

        self._log_denials(ctx, denials)
        response = None if authorized is None else await call_handler(self._handle, ctx, authorized)
        return await ctx.maybe_offload(self._complete, ctx, response, denials, resolve)

    def _new_resolver(self, ctx: Context) -> TopicResolver:
        """Return a resolver for one request, which repeats its first result for each topic ID.

        Topics are created and deleted while a request waits. Without that memory, an ID that was denied as unknown could
        be reported as forbidden, and the response filter could drop the entry of a topic that it had authorized.
        """
        # An entry that could have a name, but has neither a name nor an ID, refers to the topic with the empty name.
        names: dict[bytes, str | None] = {NO_ID: None if self._has_only_topic_ids else ""}

        def resolve(topic_id: bytes) -> str | None:
            if topic_id not in names:
                names[topic_id] = ctx.topic_name(topic_id)
            return names[topic_id]

        return resolve

    def allows_all(self, ctx: Context, request: WireStruct) -> bool:
        """Return whether the client has every permission that the request might need. False leaves it to `_authorize`."""
        if self._simple_checks is None:
            return False
        allows = self._authorizer.allows
        client = ctx.connection
        for operation, kind, field, name_of in self._simple_checks:
            if (value := getattr(request, field)) is None:
                continue
            names = (value,) if name_of is None else map(name_of, value)
            for name in names:
                known = ctx.broker.metadata.image.topic_names.get(name) if isinstance(name, bytes) else name
                if known is None or not allows(client, operation, kind, known):
                    return False
        return True

    def _authorize(
        self, ctx: Context, request: WireStruct, resolve: TopicResolver
    ) -> tuple[WireStruct | None, Denials]:
        """Split the request into the authorized part (None if there is none) and the denied parts."""
        authorized: WireStruct | None = request
        denials: Denials = []
        if not self._permissions:
            return authorized, denials
        if self._bound.api.key == FETCH and not is_from_follower(ctx, cast("FetchRequest", request), ""):
            # The handler authorizes consumers, because a fetch session has topics that the request omits.
            return authorized, denials

        for need in self._permissions:
            if authorized is None:
                break
            check = self._permission_check(ctx, request, need)
            authorized, denied = split_by_resource(
                authorized, self._request_fields, need.resource_type, resolve, check
            )
            if denied is None:
                continue
            denials += self._explain(ctx, denied, need, resolve)
            if authorized is not None and need.all_or_nothing:
                denials.append(Denial(authorized, ErrorCode.OPERATION_NOT_ATTEMPTED))
                authorized = None

        if authorized is None and self._bound.api.key == METADATA:
            # The response must list the brokers even if every topic is denied.
            authorized = with_field(request, "topics", NO_TOPICS)
        if self._bound.api.key == PRODUCE:
            for denial in denials:
                remove_records(cast("ProduceRequest", denial.request))
        return authorized, denials

    def _explain(
        self, ctx: Context, denied: WireStruct, need: RequiredPermission, resolve: TopicResolver
    ) -> Denials:
        """Split the part of a request that lacks a permission by the error that each of its entries gets."""
        denials = []
        rest: WireStruct | None = denied
        if need.resource_type is ResourceType.TOPIC:
            rest, unknown = split_by_resource(
                denied, self._request_fields, ResourceType.TOPIC, resolve, lambda name: name is not None
            )
            if unknown is not None:
                denials.append(Denial(unknown, ErrorCode.UNKNOWN_TOPIC_ID))

        if rest is not None and need.reports_missing:
            # A missing topic must not reach the handler either, because it may be created in the meantime.
            # A topic whose ID was resolved is not missing, even if the metadata lacks it.
            missing, rest = split_by_resource(
                rest,
                self._request_fields,
                ResourceType.TOPIC,
                lambda _: None,
                partial(is_visibly_missing, ctx),
            )
            if missing is not None:
                denials.append(Denial(missing, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))

        if rest is not None:
            denials.append(Denial(rest, AUTHORIZATION_ERRORS[need.reported_as or need.resource_type], need))
        return denials

    def _log_denials(self, ctx: Context, denials: Denials) -> None:
        names = ctx.broker.metadata.image.topic_names
        for request, _, need in denials:
            if need is not None:
                first = first_resource_name(request, need.resource_type, names)
                self._authorizer.log_denial(
                    ctx.connection, self._bound.api.name, need.operation, need.resource_type, first
                )

    def _permission_check(
        self, ctx: Context, request: WireStruct | None, need: RequiredPermission
    ) -> NamePredicate:
        """Return a predicate that checks the permission for a resource name. No ACL allows an unknown name."""
        operation = need.operation
        kind = need.resource_type
        when = need.when
        allows = self._authorizer.allows
        client = ctx.connection
        if need.or_cluster is not None and allows(
            client, need.or_cluster, ResourceType.CLUSTER, CLUSTER_NAME
        ):
            return lambda name: True
        if need.or_any is not None and self._authorizer.allows_on_any(client, *need.or_any):
            return lambda name: True

        def is_allowed(name: str | None) -> bool:
            if name is not None and allows(client, operation, kind, name):
                return True
            is_required = when is None or when(ctx, request, name or "")
            return not is_required

        return is_allowed

    def _complete(
        self, ctx: Context, response: WireStruct | None, denials: Denials, resolve: TopicResolver
    ) -> WireStruct | None:
        """Add the errors of the denied parts to the response, and remove what the client may not see."""
        if response is not None:
            for need in self._permissions:
                if need.filters_response:
                    is_visible = self._permission_check(ctx, None, need)
                    response = filter_visible(
                        response, self._response_fields, need.resource_type, resolve, is_visible
                    )
            response = self._restrict_operations(ctx, response)
        for request, code, _ in denials:
            error_response = build_error_response(self._bound, ctx, request, ApiError(code))
            response = error_response if response is None else merge(response, error_response)
        if self._redact is not None and response is not None:
            response = self._redact(
                response,
                resolve,
                lambda operation, name: self._authorizer.allows(
                    ctx.connection, operation, ResourceType.TOPIC, name
                ),
            )
        return response

    def _restrict_operations(self, ctx: Context, response: WireStruct) -> WireStruct:
        """Restrict the response's authorized operations (KIP-430) to those of this client."""
        if hasattr(response, OPERATIONS_FIELDS[ResourceType.CLUSTER]):
            response = self._restrict_row_operations(ctx, response, ResourceType.CLUSTER, CLUSTER_NAME)
        for field, kind in (("topics", ResourceType.TOPIC), ("groups", ResourceType.GROUP)):
            rows = getattr(response, field, None)
            if rows and hasattr(rows[0], OPERATIONS_FIELDS[kind]):
                names = (row.name if kind is ResourceType.TOPIC else row.group_id for row in rows)
                restricted = [
                    self._restrict_row_operations(ctx, row, kind, name)
                    for row, name in zip(rows, names, strict=True)
                ]
                response = with_field(response, field, restricted)
        return response

    def _restrict_row_operations(
        self, ctx: Context, row: WireStruct, kind: ResourceType, name: str
    ) -> WireStruct:
        supported = getattr(row, OPERATIONS_FIELDS[kind])
        if supported == OPERATIONS_OMITTED:
            return row
        allowed = self._authorizer.authorized_operations(ctx.connection, kind, name)
        if kind is ResourceType.CLUSTER and not allowed >> AclOperation.DESCRIBE & 1:
            allowed = 0  # Kafka requires DESCRIBE here only for the cluster
        return with_field(row, OPERATIONS_FIELDS[kind], supported & allowed)
