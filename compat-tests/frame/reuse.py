"""Running existing cases in another situation, such as on a new broker or while a node is down."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator
from contextlib import closing
from importlib import import_module
from typing import Any

from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.frame.cases import Case, Check
from pykbroker_conformance.frame.kafka import Kafka

PACKAGE = "pykbroker_conformance.cases.behaviour"
ARGUMENTS = {"kafka", "version", "api"}

CaseFunction = Callable[..., None]


def cases_in(selection: str) -> Iterator[CaseFunction]:
    """Yield the cases of `AREA/FILE.py` or `AREA/FILE.py::NAME` that are fast and take no other parameters."""
    file, _, wanted = selection.partition("::")
    module = import_module(f"{PACKAGE}.{file.removesuffix('.py').replace('/', '.')}")
    for name, function in vars(module).items():
        if name.startswith("test_") and wanted in ("", name):
            is_simple = inspect.signature(function).parameters.keys() <= ARGUMENTS
            if is_simple and not _case_of(function).slow:
                yield function


def _case_of(function: Any) -> Case:
    case: Case = next(mark.args[0] for mark in function.pytestmark if mark.name == "case")
    return case


def run_case(function: CaseFunction, outer: Kafka, broker_info: BrokerInfo, number: int = 0) -> None:
    """Run a case in its highest advertised version, or raise its skip exception.

    Args:
        outer: The client of the calling case, whose report shows the requests.
        number: Selects the home broker.
    """
    check = _newest_check(_case_of(function), broker_info).resolve(broker_info)
    with closing(Kafka(broker_info, check, outer.trace, number=number)) as kafka:
        values = {"kafka": kafka, "version": check.version, "api": check.api}
        try:
            function(**{name: values[name] for name in inspect.signature(function).parameters})
        except Exception as error:
            vars(error)["reused_case"] = function
            raise


def _newest_check(case: Case, broker_info: BrokerInfo) -> Check:
    checks = list(case.checks())
    advertised = [
        check
        for check in checks
        if check.api is None or (check.version or 0) <= broker_info.version(check.api)
    ]
    return (advertised or checks)[-1]


def reused_case(error: BaseException) -> CaseFunction | None:
    """Return the case in which `run_case` met this error, if any."""
    return vars(error).get("reused_case")
