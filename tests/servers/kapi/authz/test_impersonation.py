"""Constrained impersonation through the API server, and in its audit log."""

from pathlib import Path
from typing import Any

import orjson

from kapi.authz.impersonation import GROUP
from tests.support.kapi.audit import audited


async def test_a_deputy_makes_only_the_granted_requests_and_the_audit_log_names_the_mode(
    serve: Any, tmp_path: Path
) -> None:
    rbac = '/apis/rbac.authorization.k8s.io/v1'
    pods = '/api/v1/namespaces/default/pods'
    rules = [
        {'apiGroups': [GROUP], 'resources': ['users'], 'verbs': ['impersonate:user-info']},
        {'apiGroups': [''], 'resources': ['pods'], 'verbs': ['impersonate-on:user-info:list']},
        {'apiGroups': [''], 'resources': ['pods/exec'], 'verbs': ['impersonate-on:user-info:get']},
    ]
    async with serve(**audited(tmp_path / 'audit.log')) as world:
        api = await world.user('admin', 'system:masters')
        deputy = await world.user('deputy')
        await api.post(f'{rbac}/clusterroles', {'metadata': {'name': 'deputy'}, 'rules': rules})
        for user, role in (('deputy', 'deputy'), ('bob', 'cluster-admin')):
            binding = {'roleRef': {'kind': 'ClusterRole', 'name': role}, 'subjects': [{'kind': 'User', 'name': user}]}
            await api.post(f'{rbac}/clusterrolebindings', {'metadata': {'name': user}, **binding})
        await api.get(f'{rbac}/clusterrolebindings')
        asked = [('eve', pods), ('bob', f'{pods}/p'), ('bob', f'{pods}/p/exec'), ('bob', '/metrics'), ('bob', pods)]
        answers = [(await deputy.get(path, headers={'Impersonate-User': user})).status for user, path in asked]
    assert answers == [403, 403, 403, 403, 200]
    event = orjson.loads((tmp_path / 'audit.log').read_bytes().splitlines()[-1])
    assert (event['user']['username'], event['impersonatedUser']['username']) == ('deputy', 'bob')
    assert event['authenticationMetadata'] == {'impersonationConstraint': 'impersonate:user-info'}
