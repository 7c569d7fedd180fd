"""The objects that belong to a Database."""

from kube import Obj

FINALIZER = 'example.com/delete-claim'


def _owned(database: Obj, suffix: str) -> Obj:
    name = database['metadata']['name']
    owner = {'apiVersion': 'example.com/v1', 'kind': 'Database', 'name': name, 'uid': database['metadata']['uid']}
    return {'name': f'{name}-{suffix}', 'ownerReferences': [owner | {'controller': True}]}


def account(database: Obj, user: str) -> Obj:
    return {'metadata': _owned(database, user), 'stringData': {'user': user}}


def settings(database: Obj) -> Obj:
    return {'metadata': _owned(database, 'settings'), 'data': {'connections': str(database['spec']['connections'])}}


def claim(database: Obj) -> Obj:
    """The claim for the data. Like that of a StatefulSet it has no owner, so the operator must delete it."""
    return {
        'metadata': {'name': f'{database["metadata"]["name"]}-data'},
        'spec': {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}},
    }
