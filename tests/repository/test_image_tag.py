"""A release changes the image's tag in the Kubernetes manifest. Otherwise `kubectl apply` would upgrade nothing."""

import tomllib

from tests.deployment.manifest import CONTAINER
from tests.support.paths import ROOT


def test_manifest_names_the_image_of_this_version():
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    tag = CONTAINER["image"].rpartition(":")[2]
    assert tag == version, "update `image` in docs/deploy/kubernetes.yaml"
