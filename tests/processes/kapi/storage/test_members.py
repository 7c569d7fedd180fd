"""The status of each store member, for the dashboard."""

import contextlib
from urllib.parse import urlsplit

from bench.common import kstore
from kapi.storage.kstore import Members
from kcore.env import Env
from tests.support import loops


def test_members_that_the_url_does_not_name_are_discovered() -> None:
    async def addresses(first: str) -> list[str]:
        async with contextlib.aclosing(Members(urlsplit(f'kstore://{first}?discover=true'), Env.real())) as members:
            while True:
                reports = await members.reports()
                if all(report.get('elections') for report in reports):
                    return [report['address'] for report in reports]

    with kstore(3) as store:
        wanted = [f'{host}:{port}' for host, port in store.endpoints]
        assert loops.run(addresses(wanted[0])) == wanted
