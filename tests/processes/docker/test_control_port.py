"""Faults on the broker of a container."""

import pytest
import requests
from docker import DockerClient

from pykbroker.testing.docker.engine.brokers import open_control
from pykbroker.testing.docker.engine.session import Session
from tests.support.run.containers import API_VERSIONS, broker_of, connect, host_port, start, state


def test_broker_is_found_by_its_container(session: Session, client: DockerClient) -> None:
    with open_control(session.engine, 0) as control, requests.Session() as http:
        http.trust_env = False
        assert "no broker runs" in http.get(f"{control.url}/faults").text
        one = start(client, name="one", hostname="alias")
        assert http.post(f"{control.url}/faults", json={"kind": "down"}).ok
        with pytest.raises(ConnectionRefusedError):
            connect(host_port(one))
        assert not broker_of(session, one).has_ended
        start(client, name="two")
        assert "choose one of one, two" in http.get(f"{control.url}/faults").text
        assert "these run: one, two" in http.get(f"{control.url}/brokers/three/faults").text
        for name, count in {"one": 1, "alias": 1, one.id: 1, one.short_id: 1, "two": 0}.items():
            assert len(http.get(f"{control.url}/brokers/{name}/faults").json()) == count
        assert http.delete(f"{control.url}/brokers/one/faults").ok
    assert state(one)["Running"]
    with connect(host_port(one)) as connection:
        connection.sendall(API_VERSIONS)
        assert connection.recv(1)
