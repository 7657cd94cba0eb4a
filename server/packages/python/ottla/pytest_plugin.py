"""The fixture `ottla_cluster`, which pytest finds by itself."""

from collections.abc import Iterator

import pytest

from . import Cluster, start


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "ottla(**options): the arguments of ottla.start for ottla_cluster")


def _cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A Kafka cluster for this test alone. `@pytest.mark.ottla(nodes=3)` gives it options."""
    marker = request.node.get_closest_marker("ottla")
    with start(*marker.args, **marker.kwargs) if marker else start() as cluster:
        yield cluster


ottla_cluster = pytest.fixture(_cluster, name="ottla_cluster")
