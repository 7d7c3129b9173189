"""Models of ACLs: which ones a broker stores, and what they allow."""

from __future__ import annotations

from random import Random
from typing import Any, NamedTuple

from pykbroker_conformance.frame import Kafka, acls
from pykbroker_conformance.frame.histories import Model, Step, expect
from wire.errors import ErrorCode
from wire.messages.create_acls import CreateAclsRequest
from wire.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic

CODES = {
    "any": acls.ANY, "topic": acls.TOPICS, "group": acls.GROUPS,
    "match": acls.MATCH, "literal": acls.LITERAL, "prefixed": acls.PREFIXED, "allow": acls.ALLOW, "deny": acls.DENY,
    "all": acls.ALL, "read": acls.READ, "write": acls.WRITE, "create": acls.CREATE, "delete": acls.DELETE,
    "alter": acls.ALTER, "describe": acls.DESCRIBE,
    "describe_configs": acls.DESCRIBE_CONFIGS, "alter_configs": acls.ALTER_CONFIGS,
}  # fmt: skip
NAMES = "a", "ab", "abc", "ac"  # Some are prefixes of others.
OTHER_HOST = "192.0.2.1"  # Reserved for documentation, so no client has it.
IMPLIED_BY = {"describe": ("read", "write", "delete", "alter"), "describe_configs": ("alter_configs",)}
TOPIC_OPERATIONS = (
    "read",
    "write",
    "create",
    "delete",
    "alter",
    "describe",
    "describe_configs",
    "alter_configs",
)


class Acl(NamedTuple):
    """An ACL, or a filter, in which a field can be "any"."""

    kind: str
    name: str
    pattern: str
    user: str
    host: str
    operation: str
    permission: str

    def __repr__(self) -> str:
        return f"<{' '.join(self)}>"

    def applies_to(self, name: str) -> bool:
        return name == self.name or (self.pattern == "prefixed" and name.startswith(self.name))

    def selects(self, acl: Acl) -> bool:
        wanted = self
        if self.pattern == "match":
            if self.name != "any" and not acl.applies_to(self.name):
                return False
            wanted = self._replace(name="any", pattern="any")
        return all(field in ("any", value) for field, value in zip(wanted, acl, strict=True))


class StoredAcls(Model):
    """The ACLs of two users, under requests with several entries that may overlap."""

    def __init__(self, kafka: Kafka) -> None:
        super().__init__(kafka)
        self.prefix = f"{kafka.name('acl')}-"
        self.stored: set[Acl] = set()

    @classmethod
    def random_acl(cls, rng: Random) -> Acl:
        return Acl(
            kind=rng.choice(("topic", "topic", "group")),
            name=rng.choice(NAMES[:3]),
            pattern=rng.choice(("literal", "prefixed")),
            user=rng.choice(("u", "u", "v")),
            host=rng.choice(("*", "*", OTHER_HOST)),
            operation=rng.choice(("read", "describe", "all")),
            permission=rng.choice(("allow", "allow", "deny")),
        )

    @classmethod
    def random_filter(cls, rng: Random) -> Acl:
        """Return a filter with a user, which therefore selects no foreign ACL."""
        exact = cls.random_acl(rng)
        wanted = Acl(*("any" if rng.random() < 0.7 else field for field in exact))._replace(user=exact.user)
        return wanted._replace(name=exact.name, pattern="match") if rng.random() < 0.3 else wanted

    @classmethod
    def random_step(cls, rng: Random) -> Step:
        action = rng.choice(("create", "create", "delete", "describe"))
        if action == "create":
            entries = [cls.random_acl(rng) for _ in range(rng.randint(1, 4))]
            return Step(action, {"entries": entries + entries[: rng.randint(0, 1)]})
        return Step(action, {"filters": [cls.random_filter(rng) for _ in range(rng.randint(1, 3))]})

    def principal(self, user: str) -> str:
        return f"User:{self.prefix}{user}"

    def wire_values(self, acl: Acl) -> tuple[Any, ...]:
        """Return the fields in the order of `acls.EVERY_ACL` and `acls.describe_acls`."""
        name = None if acl.name == "any" else self.prefix + acl.name
        host = None if acl.host == "any" else acl.host
        resource = CODES[acl.kind], name, CODES[acl.pattern]
        return *resource, self.principal(acl.user), host, CODES[acl.operation], CODES[acl.permission]

    def filter_fields(self, wanted: Acl) -> dict[str, Any]:
        return dict(zip(acls.EVERY_ACL, self.wire_values(wanted), strict=True))

    def readable(self, found: set[tuple[Any, ...]]) -> list[Any]:
        """Translate the ACLs of a response into those of the model, as far as it has them."""
        known = {self.wire_values(acl): acl for acl in self.stored}
        return sorted((known.get(values, values) for values in found), key=repr)

    def selected(self, *filters: Acl) -> list[Acl]:
        return sorted(
            (acl for acl in self.stored if any(wanted.selects(acl) for wanted in filters)), key=repr
        )

    def create(self, entries: list[Acl]) -> None:
        creations = []
        for entry in entries:
            kind, name, pattern, principal, host, operation, permission = self.wire_values(entry)
            creations.append(
                acls.acl(principal, operation, kind, name, pattern=pattern, permission=permission, host=host)
            )
        self.stored.update(entries)
        results = self.kafka.request(CreateAclsRequest(creations=creations)).results
        expect("CreateAcls", "the list of errors", [row.error_code for row in results], [0] * len(entries))

    def delete(self, filters: list[Acl]) -> None:
        results = self.send_deletion(filters)
        expect("DeleteAcls", "the list of errors", [row.error_code for row in results], [0] * len(filters))
        deleted = []
        for wanted, result in zip(filters, results, strict=True):
            errors = [row.error_code for row in result.matching_acls if row.error_code]
            expect("DeleteAcls", "the list of errors of the matching ACLs", errors, [])
            found = self.readable({values_of(row) for row in result.matching_acls})
            others = [acl for acl in found if acl not in self.selected(wanted)]
            expect("DeleteAcls", f"the list of ACLs that do not match {wanted}", others, [])
            deleted += found
        # With ZooKeeper, Kafka lists an ACL only for the first filter that matches it.
        expect(
            "DeleteAcls", "the list of deleted ACLs", sorted({*deleted}, key=repr), self.selected(*filters)
        )
        self.stored.difference_update(deleted)

    def send_deletion(self, filters: list[Acl]) -> list[Any]:
        rows = [DeleteAclsFilter(**self.filter_fields(wanted)) for wanted in filters]
        return list(self.kafka.request(DeleteAclsRequest(filters=rows)).filter_results)

    def describe(self, filters: list[Acl]) -> None:
        for wanted in filters:
            found = self.readable(acls.describe_acls(self.kafka, **self.filter_fields(wanted)))
            expect("DescribeAcls", f"the result for {wanted}", found, self.selected(wanted))

    def every_acl(self) -> list[Acl]:
        return [Acl("any", "any", "any", user, "any", "any", "any") for user in ("u", "v")]

    def check_state(self) -> None:
        self.describe(self.every_acl())

    def close(self) -> None:
        self.send_deletion(self.every_acl())


def values_of(row: Any) -> tuple[Any, ...]:
    resource = row.resource_type, row.resource_name, row.pattern_type
    return *resource, row.principal, row.host, row.operation, row.permission_type


class Permissions(StoredAcls):
    """What the user alice may do with four topics. A topic without ACLs is open to everyone."""

    def __init__(self, kafka: Kafka) -> None:
        super().__init__(kafka)
        self.topics = {name: kafka.topic(name=self.prefix + name) for name in NAMES}
        self.alice = kafka.login("SASL_PLAINTEXT", "alice")

    @classmethod
    def random_step(cls, rng: Random) -> Step:
        if rng.random() < 0.3:
            wanted = Acl("topic", rng.choice(NAMES), "any", rng.choice(("alice", "bob")), "any", "any", "any")
            return Step("delete", {"filters": [wanted]})
        acl = cls.random_acl(rng)._replace(
            name=rng.choice(NAMES),
            user=rng.choice(("alice", "alice", "*", "bob")),
            operation=rng.choice(("all", "all", *TOPIC_OPERATIONS)),
        )
        return Step("create", {"entries": [acl]})

    def principal(self, user: str) -> str:
        return f"User:{user}"

    def every_acl(self) -> list[Acl]:
        return [Acl("any", name, "any", user, "any", "any", "any") for _, name, _, user, *_ in self.stored]

    def is_allowed(self, name: str, operation: str) -> bool:
        of_topic = [acl for acl in self.stored if acl.kind == "topic" and acl.applies_to(name)]
        own = [acl for acl in of_topic if acl.user in ("alice", "*") and acl.host == "*"]
        denied = {acl.operation for acl in own if acl.permission == "deny"}
        allowed = {acl.operation for acl in own if acl.permission == "allow"}
        if denied & {operation, "all"}:
            return False
        return not of_topic or bool(allowed & {operation, "all", *IMPLIED_BY.get(operation, ())})

    def check_state(self) -> None:
        super().check_state()
        topics = [MetadataRequestTopic(name=topic.name) for topic in self.topics.values()]
        request = MetadataRequest(
            topics=topics, allow_auto_topic_creation=False, include_topic_authorized_operations=True
        )
        found = {
            row.name.removeprefix(self.prefix): operations_in(row)
            for row in self.alice.request(request).topics
        }
        expect(
            "Metadata",
            "what alice may do with the topic",
            found,
            {name: self.operations(name) for name in NAMES},
        )

    def operations(self, name: str) -> list[str] | str:
        if not self.is_allowed(name, "describe"):
            return ErrorCode.TOPIC_AUTHORIZATION_FAILED.name
        return [operation for operation in TOPIC_OPERATIONS if self.is_allowed(name, operation)]


def operations_in(row: Any) -> list[str] | str:
    if row.error_code:
        return ErrorCode(row.error_code).name
    return [name for name in TOPIC_OPERATIONS if row.topic_authorized_operations >> CODES[name] & 1]
