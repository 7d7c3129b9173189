"""The `case` decorator, and the exceptions that skip a check.

A case is a pytest function that tests one statement about Kafka's behavior. At collection it expands into one check for each
API version in its range that `wire` declares. The broker's ApiVersions response decides at run time whether a check runs.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from pykbroker_conformance.frame.report import results
from wire.schema import Message, parse_versions

if TYPE_CHECKING:
    from pykbroker_conformance.frame.broker_info import BrokerInfo
    from pykbroker_conformance.frame.needs import Need

LATEST = "latest"
LINES = ("3.9", "4.x")
SAMPLE_INTERVAL = 4


class NotSupported(pytest.skip.Exception):
    """The broker does not advertise an API, version or feature that the check needs."""

    verdict = results.UNSUPPORTED


class NotObservable(pytest.skip.Exception):
    """A setting, listener or credential that the case needs is missing."""

    verdict = results.NOT_OBSERVABLE


class NotRun(pytest.skip.Exception):
    """A time limit prevented the check from running (time_limits.py)."""

    verdict = results.NOT_RUN


class ClientLimitation(pytest.skip.Exception):
    """The client library lacks a feature that the scenario needs."""

    verdict = results.CLIENT_CANNOT


class OtherLine(pytest.skip.Exception):
    """The case applies only to the other Kafka release line (3.9 or 4.x)."""

    verdict = results.OTHER_LINE


@dataclass(frozen=True)
class Case:
    """The arguments of the `case` decorator."""

    apis: tuple[Message, ...]
    versions: str
    feature: str
    why: str
    also: tuple[Message, ...]
    needs: tuple[Need, ...]
    line: str | None
    differs: str | None
    guards_data: bool = False
    slow: bool = False
    profile: str | None = None

    def checks(self) -> Iterator[Check]:
        """Yield one check per API and version. "latest" yields one per API, and a case without APIs a single one."""
        if not self.apis:
            yield Check(self, None, None)
        for api in self.apis:
            if self.versions == LATEST:
                yield Check(self, api, None)
                continue
            selected = {"all": api.versions, "flexible": api.flexible}.get(self.versions)
            if selected is None:
                selected = parse_versions(self.versions)
            for version in range(api.versions.first, api.versions.last + 1):
                if version in selected:
                    yield Check(self, api, version)


class Check(NamedTuple):
    """A case in one version of one API. `version` is None for "latest" and for a case without APIs."""

    case: Case
    api: Message | None
    version: int | None

    @property
    def id(self) -> str:
        """The pytest parameter ID: `v7`, or `Fetch-v7` if the case has several APIs."""
        if self.api is None:
            return "broker"
        version = LATEST if self.version is None else f"v{self.version}"
        return version if len(self.case.apis) == 1 else f"{api_name(self.api)}-{version}"

    @property
    def is_newest(self) -> bool:
        """Whether the case covers no higher version of this API."""
        versions = [check.version for check in self.case.checks() if check.api is self.api]
        return self.version == versions[-1]

    def is_between(self, function: str) -> bool:
        """Return whether `--case-versions=some` omits this check.

        Such a run keeps a case's lowest and highest version and every fourth in between. The offset depends on the
        function's name, so that the cases together cover every version.
        """
        if self.api is None or self.version is None:
            return False
        versions = [check.version for check in self.case.checks() if check.api is self.api]
        if self.version in (versions[0], versions[-1]):
            return False
        return (self.version + zlib.crc32(function.encode())) % SAMPLE_INTERVAL != 0

    def resolve(self, broker_info: BrokerInfo) -> Check:
        """Return the check with a concrete version, or raise a skip exception if it cannot run on this broker."""
        case, api, version = self
        if case.line is not None and case.line != (broker_info.line or "4.x"):
            raise OtherLine(f"applies only to Apache Kafka {case.line}", _use_item_location=True)
        required_apis = (api, *case.also) if api else case.also
        for required in required_apis:
            if required.key not in broker_info.announced:
                raise NotSupported(
                    f"the broker does not advertise {api_name(required)}", _use_item_location=True
                )
        if api is not None:
            version = broker_info.version(api) if version is None else version
            if not broker_info.announces(api, version):
                raise NotSupported(
                    f"the broker does not advertise {api_name(api)} v{version}", _use_item_location=True
                )
            if version > broker_info.version(api):
                raise NotObservable(
                    "no valid Metadata response has topic IDs other than zero", _use_item_location=True
                )
        check_needs(broker_info, case.needs)
        return Check(case, api, version)


def check_needs(broker_info: BrokerInfo, needs: Iterable[Need]) -> None:
    """Raise NotSupported or NotObservable for the first need that the broker does not meet."""
    for need in needs:
        if not need.served(broker_info):
            raise NotSupported(f"the broker does not advertise {need}", _use_item_location=True)
        if (lack := need.lack(broker_info)) is not None:
            raise NotObservable(lack, _use_item_location=True)


def api_name(message: Message) -> str:
    """Return the API's name, such as `Fetch` for FetchRequest and FetchResponse."""
    return message.name.removesuffix("Request").removesuffix("Response")


def case(
    *apis: Message,
    feature: str,
    why: str,
    versions: str = "all",
    also: tuple[Message, ...] = (),
    needs: tuple[Need, ...] = (),
    line: str | None = None,
    differs: str | None = None,
    guards_data: bool = False,
    slow: bool = False,
    profile: str | None = None,
) -> Callable[[Callable[..., None]], Any]:
    """Mark a test function as a case.

    Args:
        apis: The requests under test. With several, the function takes the `api` fixture.
        feature: The heading under which the report groups the case, such as "classic groups".
        why: The KIP or Kafka class that specifies the behavior.
        versions: "2-9", "4+", "all", "flexible", or "latest" for the highest advertised version only.
        also: Other requests that the case sends, in any version.
        needs: Further preconditions (needs.py).
        line: "3.9" or "4.x", if the case applies to only one Kafka release line.
        differs: The entry in docs/reference/all-differences.md, if the case also accepts pykbroker's different behavior.
        guards_data: A wrong response in the case means that records or offsets are lost, duplicated or exposed.
        slow: The case waits for seconds or for a minute, so `--quick` leaves it out.
        profile: The file in reference/profiles with settings that satisfy `needs`, if observable.properties does not. The
            suite starts an additional pykbroker or Apache Kafka with them, which makes the case slow.
    """
    if not why or not feature:
        raise TypeError("a case requires non-empty `feature` and `why` arguments")
    if line not in (None, *LINES):
        raise TypeError(f"`line` must be one of {LINES}, not {line!r}")
    for api in (*apis, *also):
        if api.kind != "request":
            raise TypeError(f"a case takes requests, but {api.name} is a {api.kind}")
    declared = Case(
        apis=apis,
        versions=versions,
        feature=feature,
        why=why,
        also=also,
        needs=needs,
        line=line,
        differs=differs,
        guards_data=guards_data,
        slow=slow or bool(profile),
        profile=profile,
    )
    if not list(declared.checks()):
        raise TypeError(f"no version of {', '.join(api.name for api in apis)} is in {versions!r}")

    def mark(function: Callable[..., None]) -> Any:
        if not function.__doc__:
            raise TypeError(f"{function.__name__} needs a docstring that states the expected behavior")
        return pytest.mark.case.with_args(declared)(function)

    return mark
