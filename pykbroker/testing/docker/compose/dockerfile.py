"""Read the Dockerfile of a service with `build`. Nothing is built, so RUN has no effect and is reported."""

from __future__ import annotations

import copy
import glob
import json
import os
import posixpath
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from pykbroker.base.text.files import read_text
from pykbroker.base.text.variables import MAX_VALUE, interpolate
from pykbroker.errors import ExitCode, StartError, shorten
from pykbroker.testing.docker.compose.document import Tree
from pykbroker.testing.docker.containers.files import ContainerFiles
from pykbroker.testing.docker.containers.images.families import family_of
from pykbroker.testing.docker.containers.images.family import Family
from pykbroker.testing.docker.containers.images.paths import image_paths
from pykbroker.testing.docker.containers.images.sample_files import image_files
from pykbroker.testing.docker.containers.report import Report

WITHOUT_EFFECT = ("EXPOSE", "HEALTHCHECK", "LABEL", "MAINTAINER", "STOPSIGNAL", "USER", "VOLUME")
DIRECTIVE = re.compile(r"#\s*(\w+)\s*=\s*(\S+)\s*")
HERE_DOCUMENT = re.compile(r"""(?:^|\s)\d?<<(-?)(["']?)(\w+)\2""")
REFERENCE = r"\$\{(?:[^{}]|\{[^{}]*\})*\}|\$[A-Za-z_]\w*"
HARMLESS_RUN = re.compile(r"(\s*(chmod|chown|mkdir|dos2unix)\s[^;&|<>`(]*(&&|;|$))+")
CONFIGURES_SERVER = re.compile(
    r"(server|kafka|zookeeper|registry)\.properties|redpanda\.yaml|bootstrap\.yaml|zoo\.cfg"
    r"|--add-scram|rpk .*config|/etc/(confluent|kafka)/docker/"
)
"""Matches an instruction that may affect security or listeners."""
MKDIR = re.compile(r"(?:^|&&|;)\s*mkdir\s([^;&|<>`(]*)")
MAX_STAGES = 100
RELEASE_WITH_ALL_FOLDERS = (3, 9)  # Later ones have no config/kraft.


class Instruction(NamedTuple):
    """An instruction without its line continuations. `documents` are the bodies of its here-documents."""

    line: int
    keyword: str
    text: str
    documents: list[str]


@dataclass
class BuiltImage:
    """One stage of a build.

    Attributes:
        base: The image that the stage, or its first ancestor, starts from.
        entrypoint: None if the base image's applies. The same holds for `command` and `working_dir`.
        copies: Maps a path in the image to a file or folder of this machine.
        folders: Those that WORKDIR and `RUN mkdir` create.
        not_applied: The instructions whose effect is not reproduced.
    """

    base: str
    environment: dict[str, str] = field(default_factory=dict)
    arguments: dict[str, str] = field(default_factory=dict)
    entrypoint: list[str] | None = None
    command: list[str] | None = None
    working_dir: str | None = None
    shell: list[str] = field(default_factory=lambda: ["/bin/sh", "-c"])
    copies: dict[str, str] = field(default_factory=dict)
    folders: set[str] = field(default_factory=set)
    not_applied: list[str] = field(default_factory=list)


def read_dockerfile(build: Tree, files: ContainerFiles, resolve_image: Callable[[str], str]) -> BuiltImage:
    """Return the stage that would be built, and mount the files that it copies.

    Args:
        resolve_image: Applies `--image-family` to the name of a base image.

    Raises:
        StartError: The Dockerfile is missing or malformed.
    """
    path = os.path.join(build["context"], build.get("dockerfile") or "Dockerfile")
    if not build.get("dockerfile_inline") and not os.path.isfile(path):
        raise StartError(f"build: the file {path} was not found", ExitCode.NOINPUT)
    text = build.get("dockerfile_inline") or read_text(path, "build")
    given = build.get("args") or {}
    pairs = (
        given.items() if isinstance(given, dict) else (each.split("=", 1) for each in given if "=" in each)
    )
    arguments = {name: str(value) for name, value in pairs if value is not None}
    reader = _Reader(build["context"], arguments, resolve_image)
    try:
        image = reader.read(text, build.get("target"))
    except ValueError as error:
        raise StartError(f"build: {path}: {error}", ExitCode.CONFIG) from None
    for target, source in image.copies.items():
        files.mount(target, source)
    return image


def report_instructions(image: BuiltImage, report: Report) -> None:
    """Report the instructions that are not applied."""
    for instruction in image.not_applied:
        message = f"pykbroker builds nothing, so `{shorten(' '.join(instruction.split()), 60)}` has no effect"
        if CONFIGURES_SERVER.search(instruction):
            report.error(
                "build", f"{message}; it may change the server's settings, so mount the result instead"
            )
        else:
            report.warn("build", message)


def parse_instructions(text: str, escape: str) -> Iterator[Instruction]:
    """Split a Dockerfile into instructions.

    Raises:
        ValueError: A here-document has no end.
    """
    lines = enumerate(text.splitlines(), 1)
    content = ((number, line) for number, line in lines if line.strip() and not line.lstrip().startswith("#"))
    for number, line in content:
        while line.rstrip().endswith(escape):
            line = line.rstrip()[:-1] + next(content, (0, ""))[1]
        keyword, rest = (*line.split(None, 1), "", "")[:2]
        documents = []
        for strips_tabs, _, delimiter in (
            HERE_DOCUMENT.findall(rest) if keyword.upper() in ("ADD", "COPY", "RUN") else ()
        ):
            body = []
            for _, each in lines:
                if (each.lstrip("\t") if strips_tabs else each) == delimiter:
                    break
                body.append(each)
            else:
                raise ValueError(f"line {number}: the here-document {delimiter} has no end")
            documents.append("\n".join(body))
        yield Instruction(number, keyword.upper(), rest.strip(), documents)


class _Reader:
    def __init__(
        self, context: str, given_arguments: Mapping[str, str], resolve_image: Callable[[str], str]
    ) -> None:
        self._resolve_image = resolve_image
        self._context = context
        self._given = given_arguments
        self._escape = "\\"
        self._preamble = self._stage = BuiltImage("")  # it holds the arguments before the first FROM
        self._stages: dict[str, BuiltImage] = {}
        self._has_command = False  # whether the current stage has a CMD of its own

    def read(self, text: str, target: str | None) -> BuiltImage:
        for line in text.splitlines():
            if not (directive := DIRECTIVE.fullmatch(line)):
                break
            self._escape = directive[2][0] if directive[1].lower() == "escape" else self._escape
        for instruction in parse_instructions(text, self._escape):
            if instruction.keyword == "FROM" and target and target.lower() in self._stages:
                break
            try:
                self._apply(instruction)
            except ValueError as error:
                raise ValueError(f"line {instruction.line}: {instruction.keyword}: {error}") from None
        if not self._stage.base or (target and target.lower() not in self._stages):
            raise ValueError(f"there is no stage {target}" if target else "there is no FROM instruction")
        return self._stage

    def _apply(self, instruction: Instruction) -> None:
        stage, (_, keyword, text, documents) = self._stage, instruction
        if keyword == "RUN":
            self._record_folders(text)
        if keyword == "FROM":
            self._from(text)
        elif keyword == "ARG":
            for name, equals, default in (word.partition("=") for word in self._words(text)):
                value = self._given.get(name, default if equals else self._preamble.arguments.get(name))
                stage.arguments |= {} if value is None else {name: value}
        elif keyword == "ENV":
            name, value = (*text.split(None, 1), "", "")[:2]
            words = (
                self._words(text) if "=" in name else [f"{name}={''.join(self._words(value, splits=False))}"]
            )
            if not all("=" in word for word in words):
                raise ValueError("expected NAME=VALUE")
            stage.environment.update(word.partition("=")[::2] for word in words)
            if sum(map(len, stage.environment.values())) > MAX_VALUE:
                raise ValueError(f"the variables have more than {MAX_VALUE} characters")
        elif keyword == "WORKDIR":
            stage.working_dir = self._path("".join(self._words(text, splits=False)))
            stage.folders.add(stage.working_dir)
        elif keyword == "CMD":
            stage.command, self._has_command = self._argv(text), True
        elif keyword == "ENTRYPOINT":
            stage.entrypoint = self._argv(text)
            stage.command = stage.command if self._has_command else []  # it discards an inherited CMD
        elif keyword == "SHELL":
            stage.shell = self._argv(text)
        elif keyword in ("ADD", "COPY") and not documents and self._copy(keyword, text):
            pass
        elif keyword not in WITHOUT_EFFECT and not (keyword == "RUN" and HARMLESS_RUN.fullmatch(text)):
            stage.not_applied.append(" ".join([keyword, text, *documents]))

    def _from(self, text: str) -> None:
        self._stage, self._has_command = self._preamble, False
        words = [word for word in self._words(text) if not word.startswith("--")]
        if len(words) not in (1, 3) or len(self._stages) > MAX_STAGES:
            raise ValueError(f"expected IMAGE [AS NAME], and at most {MAX_STAGES} stages")
        self._stage = copy.deepcopy(self._stages.get(words[0].lower())) or BuiltImage(words[0])
        if len(words) == 3:
            self._stages[words[2].lower()] = self._stage

    def _copy(self, keyword: str, text: str) -> bool:
        """Record the files that COPY or ADD takes from the build context. Return False for any other source."""
        flags = re.match(r"(--\S+\s+)*", text)
        assert flags is not None
        rest = text[flags.end() :]
        operands = _json_list(rest)
        words = (
            [each for text in operands for each in self._words(text, splits=False)]
            if operands
            else self._words(rest)
        )
        if len(words) < 2:
            raise ValueError("expected sources and a destination")
        *patterns, destination = words
        found = [glob.glob(os.path.join(glob.escape(self._context), each.lstrip("/"))) for each in patterns]
        is_archive = keyword == "ADD" and any(re.search(r"\.(tar|tgz)\b", each) for each in patterns)
        if is_archive or not all(found) or re.search("--(from|exclude|parents)", flags[0]):
            return False
        target, sources = self._path(destination), sorted(path for paths in found for path in paths)
        is_folder = (
            len(sources) > 1 or posixpath.basename(destination) in ("", ".") or self._is_folder(target)
        )
        for source in sources:
            if os.path.isdir(source):  # its entries are added to those of the image
                entries = {
                    posixpath.join(target, name): os.path.join(source, name) for name in os.listdir(source)
                }
            else:
                entries = {posixpath.join(target, os.path.basename(source)) if is_folder else target: source}
            self._stage.copies |= entries
        return True

    def _is_folder(self, path: str) -> bool:
        """Return whether the base image is known to have this folder, or an earlier instruction has created it."""
        stage = self._stage
        family = self._family()
        folders = {*stage.folders, *image_paths(family, "/", tools=["kafka-topics"]).directories}
        files = ContainerFiles()
        if family is not None:
            files.image = image_files(family, RELEASE_WITH_ALL_FOLDERS)
            if family.home is not None:
                folders.add(f"{family.home}/libs")
        for folder in folders:
            files.mount(folder, None)
        for target, source in stage.copies.items():
            files.mount(target, source)
        return files.is_dir(path)

    def _record_folders(self, script: str) -> None:
        """Record the operands of each `mkdir` in a RUN instruction."""
        for operands in MKDIR.findall(script):
            with suppress(ValueError):  # They use syntax that only a shell understands.
                words = self._words(operands)
                self._stage.folders.update(self._path(word) for word in words if not word.startswith("-"))

    def _family(self) -> Family | None:
        return family_of(self._resolve_image(self._stage.base))

    def _path(self, path: str) -> str:
        family = self._family()
        directory = self._stage.working_dir or (family.working_dir if family else "/")
        return posixpath.normpath(posixpath.join(directory, path))

    def _argv(self, text: str) -> list[str]:
        words = _json_list(text)
        return [*self._stage.shell, text] if words is None else words

    def _words(self, text: str, splits: bool = True) -> list[str]:
        """Remove quotes and escapes, and expand variables. Their values are not split.

        Raises:
            ValueError: A quote is not closed.
        """
        family = self._family()
        home = {"KAFKA_HOME": family.home} if family and family.home else {}
        variables, escape = home | self._stage.arguments | self._stage.environment, re.escape(self._escape)

        def expand(found: re.Match[str]) -> str:
            token = found[0]
            if token[0] == '"' and len(token) > 1:
                return re.sub(rf'{escape}["${escape}]|{REFERENCE}', expand, token[1:-1])
            if token in ("'", '"'):
                raise ValueError("a quote is not closed")
            return (
                interpolate(token, variables)
                if token[0] == "$"
                else token[1:-1]
                if token[0] == "'"
                else token[1]
            )

        special = rf"""'[^']*'|"(?:{escape}.|[^"{escape}])*"|{escape}.|{REFERENCE}|['"]"""
        words = re.findall(rf"(?:{special}|\S)+", text) if splits else [text]
        return [re.sub(special, expand, word) for word in words]


def _json_list(text: str) -> list[str] | None:
    try:
        words = json.loads(text) if text.startswith("[") else None
    except (ValueError, RecursionError):
        return None
    return words if words is not None and all(isinstance(each, str) for each in words) else None
