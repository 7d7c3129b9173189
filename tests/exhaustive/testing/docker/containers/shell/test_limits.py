"""A script outside the supported subset is reported, and no script exhausts time or memory."""

from __future__ import annotations

import pytest

from pykbroker.testing.docker.containers.shell.system import Abort
from tests.support.run.stub_system import interpreted


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("pass; diff <(pass) x", "line 1 of the shell script: unsupported syntax at `(pass) x`"),
        ("pass\npass ${A//a/b}", "line 2 of the shell script: unsupported syntax at `${A//a/b}`"),
        ("pass $'a'", "unsupported syntax"),
        ("pass a{b,c}", "brace expansions"),
        ("for ((i = 0; i < 2; i++)); do pass; done", "unsupported syntax"),
        ("if pass; then pass", "incomplete"),
        ("sink <<EOF\ntext", "has no end"),
        ("pass $((1 << 2))", "cannot calculate"),
        ("pass $((010))", "cannot calculate"),
        ("pass 3> /tmp/x", "redirection"),
        ("[ -f /etc/motd ]", "what the image has at `/etc/motd`"),
        ("cd /usr/share/app", "whether the image has the directory"),
        ("pass /etc/*.conf", "no file inside the image matches"),
        ("touch a; cp a /etc/app", "add a final /"),
        ("pass $BASH_VERSION", "is not known"),
        ("export", "not supported"),
        ("trap pass ERR; fail", "trap for ERR"),
        ("set -f", "shell option"),
        ("echo a | grep -P a", "option `P` of `grep`"),
        ("echo a | grep -E '(a*)*b'", "regular expression"),
        ("printf '#!/usr/bin/python3' > /tmp/x; chmod +x /tmp/x; /tmp/x", "effect of `/tmp/x`"),
        ("while :; do :; done", "more than 50000 commands"),
        ("f() { f; }; f", "too deeply"),
        ("echo 'sh /tmp/x' > /tmp/x; sh /tmp/x", "too deeply"),
        ("f() { echo $(echo ${A:-${A:-${A:-${A:-${A:-${A:-${A:-${A:-${A:-$(f)}}}}}}}}}); }; f", "too deeply"),
        ("echo aaaaaaaa > /tmp/x; while :; do cat /tmp/x /tmp/x > y; cp y /tmp/x; done", "more than"),
        ("set -- a; while :; do set -- $@ $@; done", "arguments"),
        ("pass {1..999999999}", "arguments"),
        pytest.param("( " * 1000, "nested too deeply", id="parentheses"),
        pytest.param("nohup " * 3000 + "pass", "too deeply", id="wrappers"),
    ],
)
def test_script_is_rejected_with_the_reason(script: str, reason: str) -> None:
    with pytest.raises(Abort) as raised:
        interpreted(script)
    assert reason in str(raised.value)


@pytest.mark.parametrize(
    ("script", "output"),
    [
        (
            "mkdir -p /tmp/g; touch b.json a.json .c.json /tmp/g/d; echo *.json '*'.json /tmp/g/? [x]",
            "a.json b.json *.json /tmp/g/d [x]\n",
        ),
        ("printf 'b 1\\na 2\\nb 1\\n' | sort -u | awk '{print $2}' | tr '\\n' ,", "2,1,"),
        ("seq 2 2 9 | tail -n +2 | head -2 | wc -l", "2\n"),
        ("echo a:b:c | cut -d: -f2-; basename /a/b.sh .sh; dirname /a/b", "b:c\nb\n/a\n"),
        (
            "printf 'ab\\nAb c\\nb\\n' | tee f | grep -ciw ab; cp f g; rm f; grep -vx b g; [ -e f ] || echo gone",
            "2\nab\nAb c\ngone\n",
        ),
        ("echo 'echo $1' > s; . ./s a; ./s; echo $1 $?", "a\none 126\n"),
        ("OLD=$IFS; IFS=,; IFS=$OLD; printf '[%s]' $2", "[two][words]"),
        ("(exec > f; echo a); echo $(< f); (exit 3) & wait $!; echo $?", "a\n3\n"),
        (
            "mkdir -p a/b; touch a/b/c; mkdir a || rm -r a; mkdir a; [ -e a/b/c ] || cd a/b || echo gone",
            "gone\n",
        ),
        ("trap 'echo $?' EXIT; set -e; [[ $NONE -gt 0 ]]; echo reached", "1\n"),
        ("set -o pipefail; false | true; echo $?; (set -u; echo $NONE); echo $?", "1\n2\n"),
    ],
)
def test_utilities_print_the_expected_output(script: str, output: str) -> None:
    assert interpreted(script).output == output


def test_script_can_fall_back_from_a_missing_file_as_before_bash_5_2() -> None:
    assert interpreted("set -e; A=$(< /tmp/missing) || A=default; echo $A").output == "default\n"
