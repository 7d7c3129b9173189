"""The refusal of `A[1]=x` affects nothing else in a script."""

from pykbroker.testing.docker.containers.planning.setup_commands import SetupSystem
from pykbroker.testing.docker.containers.service import Service
from tests.support.run.stub_system import interpreted


def run_setup(script):
    service = Service("setup", "confluentinc/cp-kafka:7.6.0")
    system = SetupSystem(service, service.files, list)
    output = []
    system.apply(["bash", "-c", script], {}, "/tmp", output.append)
    return b"".join(output), [failure.message for failure in system.failures]


def test_unknown_value_in_an_unused_substitution_is_no_failure():
    output, failures = run_setup('f() { A[0]=$RANDOM; echo "${A[0]}"; }; X=$(f); echo end')
    assert output == b"end\n"
    assert failures == []


def test_redirection_of_a_refused_assignment_is_applied():
    output, failures = run_setup("echo old > f; A[1]=x > f; cat f")
    # The output of the refused command has replaced the old text, and is unknown.
    assert output == b"?"
    assert failures == ["pykbroker executes nothing, and cannot reproduce the effect of `A[1]=x`"]


def test_quoted_command_name_is_no_assignment():
    script = "echo 'echo script' > 'a[1]=x'; chmod +x 'a[1]=x'; PATH=.; 'a[1]=x'"
    assert interpreted(script, program="bash") == (0, "script\n", "")


def test_sh_has_no_element_assignments():
    assert interpreted("A[1]=x < missing || echo fallback", program="sh") == (0, "fallback\n", "")
