"""The objects of docs/deploy/kubernetes.yaml, and the command line that it gives each pod."""

import re
import subprocess
import tempfile
from pathlib import Path

import yaml

from tests.support.processes.doc_examples import DOCS

SERVICE, BUDGET, STATEFUL_SET, NETWORK_POLICY = yaml.safe_load_all(
    (DOCS / "deploy/kubernetes.yaml").read_text()
)
POD_SPEC = STATEFUL_SET["spec"]["template"]["spec"]
(CONTAINER,) = POD_SPEC["containers"]
DOMAIN = "{name}.{namespace}.svc.cluster.local".format(**SERVICE["metadata"])


def pod_arguments(index):
    """Run a pod's command with a stand-in for pykbroker, and return the arguments that it gets."""
    variables = {"POD": f"{STATEFUL_SET['metadata']['name']}-{index}", "INDEX": str(index)}

    def expand(text):
        return re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], text)

    for variable in CONTAINER["env"]:
        if "value" in variable:
            variables[variable["name"]] = expand(variable["value"])
    command = [expand(word) for word in CONTAINER["command"] + CONTAINER["args"]]
    with tempfile.TemporaryDirectory() as folder:
        stand_in = Path(folder, "pykbroker")
        stand_in.write_text('#!/bin/sh\nprintf "%s\\n" "$@"\n')
        stand_in.chmod(0o755)
        environ = variables | {"PATH": f"{folder}:/bin"}
        return subprocess.check_output(command, env=environ, text=True).splitlines()
