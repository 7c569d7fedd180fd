import pytest

from tests.support.kapi.history.servers import Site


@pytest.fixture
def site(tmp_path, authority) -> Site:
    return Site(tmp_path, authority.directory / 'ca.crt')
