"""Compose files are read as Docker Compose reads them."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.base.text.variables import interpolate, read_env_file
from pykbroker.errors import StartError
from pykbroker.testing.docker.compose.document import load_project
from pykbroker.testing.docker.compose.service import port_mappings, services_of
from pykbroker.testing.docker.containers.planning.selection import select
from tests.support.run.compose import Load


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("$A ${A}b $$A $ $1", "a ab $A $ $1"),
        ("${EMPTY:-x}|${EMPTY-x}|${UNSET-x}", "x||x"),
        ("${A:+x}|${EMPTY:+x}|${EMPTY+x}|${UNSET+x}", "x||x|"),
        ("${UNSET:-${EMPTY:-${A}}}", "a"),
        ("${A:?missing}", "a"),
    ],
)
def test_variables_are_interpolated(text: str, expected: str) -> None:
    assert interpolate(text, {"A": "a", "EMPTY": ""}) == expected


@pytest.mark.parametrize("text", ["${A", "${}", "${1}", "${UNSET:?why}", "${A:-" * 50 + "}" * 50])
def test_invalid_interpolation_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"literal|required"):
        interpolate(text, {})


def test_env_file_is_parsed(tmp_path: Path) -> None:
    path = tmp_path / ".env"
    path.write_text(
        '# note\n\nexport A=1 # one\nB = \'$A # x\'\nC="$A\\n\\$A"\nD=a#b\nE: "two\nlines"\nF\nG=\nH'
    )
    expected = {"A": "1", "B": "$A # x", "C": "1\n$A", "D": "a#b", "E": "two\nlines", "F": "f", "G": ""}
    assert read_env_file(str(path), "--env-file", {"F": "f"}) == expected
    path.write_text("A=1\nB='open")
    with pytest.raises(StartError, match="line 2: expected NAME=VALUE"):
        read_env_file(str(path), "--env-file", {})


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ("9092", [(9092, 0)]),
        ("0.0.0.0:1:2/tcp", [(2, 1)]),
        ("[::1]:1:2", [(2, 1)]),
        ("127.0.0.1::2", [(2, 0)]),
        ("1-2:3-4", [(3, 1), (4, 2)]),
        ("1:2/udp", []),
        ({"target": "2", "published": "1"}, [(2, 1)]),
    ],
)
def test_ports_are_parsed(entry: object, expected: object) -> None:
    assert port_mappings(entry) == expected


def test_environment_sources_and_their_precedence(load: Load) -> None:
    text = """
        x-common: &common {A: anchor, B: yes, C: 010}
        services:
          one:
            env_file: [one.env, {path: missing.env, required: false}]
            environment: {<<: *common, A: "${FROM_DOTENV}-${FROM_BOTH}", PASSED: , ABSENT: }
            ports: [22:22]
          two:
            environment: [A=b=c, PASSED]
    """
    files = {".env": "FROM_DOTENV=1\nFROM_BOTH=file", "one.env": "B=overridden\nD=${FROM_DOTENV}"}
    services = load(text, files=files, environ={"FROM_BOTH": "shell", "PASSED": "p", "OTHER": "x"})
    assert services["one"].environment == {"A": "1-shell", "B": "yes", "C": "8", "D": "1", "PASSED": "p"}
    assert services["one"].ports == {22: [22]}
    assert services["two"].environment == {"A": "b=c", "PASSED": "p"}


def test_extends_include_and_override_files_are_merged(load: Load) -> None:
    main = """
        include: [sub/other.yml]
        services:
          kafka: {extends: {file: sub/other.yml, service: base}, environment: {B: b}, command: [x], ports: ["1:1"]}
    """
    other = "services: {base: {image: i, environment: [A=a], volumes: ['./file:/etc/file:ro']}}"
    override = "\nkafka: {command: !reset null, ports: !override ['2:2'], environment: {A: c}}"
    services = load(main, override, files={"sub/other.yml": other, "sub/file": "mounted"})
    kafka = services["kafka"]
    assert (kafka.image, kafka.environment, kafka.command, kafka.ports) == (
        "i",
        {"A": "c", "B": "b"},
        [],
        {2: [2]},
    )
    assert (
        kafka.files.read_text("/etc/file", "")
        == services["base"].files.read_text("/etc/file", "")
        == "mounted"
    )


def test_container_sees_only_its_mounts(load: Load, tmp_path: Path) -> None:
    text = """
        secrets: {password: {file: ./secret}}
        configs: {inline: {content: text}}
        services:
          kafka:
            build: image
            volumes: [{type: bind, source: ./certs, target: /certs}, "data:/certs/hidden"]
            secrets: [password]
            configs: [{source: inline, target: /etc/inline}]
    """
    dockerfile = "ARG TAG=3.9.1\nFROM apache/kafka:$TAG\nENV KAFKA_A=1\nCOPY --chown=1 jaas.conf /etc/kafka/\nRUN false"
    files = {
        "secret": "s",
        "certs/a": "a",
        "certs/hidden/b": "b",
        "image/Dockerfile": dockerfile,
        "image/jaas.conf": "j",
    }
    kafka = load(text, files=files)["kafka"]
    paths = "/certs/a", "/run/secrets/password", "/etc/inline", "/etc/kafka/jaas.conf"
    assert [kafka.files.read_text(path, "") for path in paths] == ["a", "s", "text", "j"]
    assert not any(map(kafka.files.exists, ["/certs/hidden/b", "/certs/../secret", str(tmp_path / "secret")]))
    assert (kafka.image, kafka.environment) == ("apache/kafka:3.9.1", {"KAFKA_A": "1"})


def test_profiles_dependencies_and_skips_select_services(load: Load) -> None:
    services = [
        *load("\na: {depends_on: [b]}\nb: {}\nc: {profiles: [extra]}\nd: {deploy: {replicas: 0}}").values()
    ]

    def names(*arguments: list[str]) -> str:
        return "".join(each.name for each in select(services, *arguments))

    assert [names([], [], []), names([], ["extra"], ["b"]), names(["a"], [], []), names(["c"], [], [])] == [
        "ab",
        "ac",
        "ab",
        "c",
    ]
    with pytest.raises(StartError, match="there is no service x; the services are a, b, c, d"):
        names([], [], ["x"])


ALIAS_BOMB = "services:\nx0: &a0 [x]\n" + "".join(
    f"x{n + 1}: &a{n + 1} [{f'*a{n},' * 9}]\n" for n in range(12)
)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("services:\n  a: ]", "invalid YAML: line 2"),
        ("services: " + "[" * 150, "nested too deeply"),
        ("services: [a]", "services: not valid Compose syntax"),
        ("services: &a {a: *a}", "alias refers to itself"),
        ("services: {a: {extends: a}}", "forms a cycle"),
        ("services:\ninclude: [compose-0.yml]", "forms a cycle"),
        pytest.param(ALIAS_BOMB, "expands to more than", id="alias bomb"),
    ],
)
def test_malformed_file_gets_one_error(load: Load, text: str, message: str) -> None:
    with pytest.raises(StartError, match=message):
        load(text)


def test_yaml_tags_create_no_objects(load: Load) -> None:
    assert load("\na: {command: !!python/object/apply:os.getcwd []}")["a"].command == []


@pytest.mark.parametrize(
    "keys",
    [
        "env_file: wide.env",
        f"environment: [{','.join(f'C{each}=y$B' for each in range(50))}]",
        f"ports: [{'1-65535,' * 20}]",
    ],
    ids=["env file", "interpolation", "port ranges"],
)
def test_total_size_after_expansion_is_limited(load: Load, keys: str) -> None:
    large = f"A={'x' * 1000}\nB={'$A' * 1000}\n"
    files = {".env": large, "wide.env": "".join(f"C{each}=y$B\n" for each in range(5000))}
    with pytest.raises(StartError, match="expand to more than 16 MiB"):
        load(f"\nkafka: {{image: i, {keys}}}", files=files)["kafka"].report.flush("kafka")


def test_optional_dependency_is_started_only_with_its_profile(load: Load) -> None:
    services = [*load("\na: {depends_on: {b: {required: false}}}\nb: {profiles: [extra]}").values()]
    assert [len(select(services, ["a"], profiles, [])) for profiles in ([], ["extra"])] == [1, 2]


def test_variable_that_compose_does_not_pass_from_an_included_env_file_is_reported(tmp_path: Path) -> None:
    (tmp_path / "sub").mkdir()
    (tmp_path / "compose.yml").write_text("include: [sub/b.yml]\nservices: {k: {environment: {SET: top}}}")
    (tmp_path / "sub/b.yml").write_text(
        "services: {k: {image: i, environment: {A: , SET: , OUTER: , NONE: }}}"
    )
    (tmp_path / "sub/.env").write_text("A=sub\nSET=sub\nOUTER=sub")
    (service,) = services_of(load_project([str(tmp_path / "compose.yml")], {"OUTER": "outer"}))
    assert service.environment == {"SET": "top", "OUTER": "outer"}
    (warning,) = service.report.warnings
    assert "write `A: ${A}`" in str(warning)
