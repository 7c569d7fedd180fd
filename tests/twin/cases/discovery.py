"""Discovery of the groups that both sides serve."""

from kapi.server.discovery import GROUP_PRIORITY
from tests.twin.cases._objects import GROUP, things
from tests.twin.session import Session


def built_in_groups_list_their_resources(api: Session) -> None:
    for path in ('/api/v1', '/apis/autoscaling/v2', *(f'/apis/{group}/v1' for group in GROUP_PRIORITY if group)):
        api.send('GET', path)
    for group in ('apps', 'apps/', 'autoscaling'):
        api.send('GET', f'/apis/{group}')
    api.send('GET', '/api', headers={'Accept': 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList'})


def a_custom_group_lists_its_resources(api: Session) -> None:
    api.define(things())
    api.until(lambda: api.send('GET', f'/apis/{GROUP}/v2').ok)
    for path in ('', '/v1', '/v2'):
        api.send('GET', f'/apis/{GROUP}{path}')
