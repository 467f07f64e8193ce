"""A cluster of MySQL gets its own image, port and URI."""

import pytest
from borealis_engine.contract.names import ENV_ENGINE, ENV_ENGINE_VERSION
from borealis_operator.api.live import read_secret
from borealis_operator.api.pods.containers import own_container, read_variable

from ..stage import KEY, Stage


@pytest.fixture
async def mysql(stage: Stage) -> Stage:
    """A cluster of MySQL with two readers and a materializer that has come to rest."""
    stage.declare({"engine": "aurora-mysql", "readers": 2, "databaseName": "app", "backup": {"url": "s3://b"}})
    await stage.settle()
    return stage


async def test_pods_endpoints_and_secret_are_those_of_mysql(mysql: Stage) -> None:
    assert (mysql.status["status"], mysql.status["engineVersion"], mysql.status["port"]) == ("available", "8.4", 3306)
    found = {
        (own["name"], own["image"], read_variable(pod, ENV_ENGINE), read_variable(pod, ENV_ENGINE_VERSION))
        for pod in map(mysql.pod, mysql.named("Pod"))
        for own in [own_container(pod)]
    }
    assert found == {
        ("storage", "engine:8.4", "", ""),
        ("instance", "engine:8.4", "mysql", "8.4"),
        ("materializer", "engine:8.4", "mysql", "8.4"),
    }
    objects, port = mysql.kube.objects, {"name": "mysql", "port": 3306, "protocol": "TCP"}
    for name in ("orders", "orders-ro"):
        assert objects["Service", KEY.namespace, name]["spec"]["ports"] == [port | {"targetPort": 3306}]
        assert objects["EndpointSlice", KEY.namespace, name]["ports"] == [port]
    secret = objects["Secret", KEY.namespace, "orders-master"]
    assert read_secret(secret, "uri") == f"mysql://borealis:{read_secret(secret, 'password')}@orders.shop.svc:3306/app"


async def test_pods_of_postgresql_name_no_engine(running: Stage) -> None:
    assert {read_variable(running.pod(name), ENV_ENGINE) for name in running.named("Pod")} == {""}
