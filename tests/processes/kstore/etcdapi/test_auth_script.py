"""One script of requests with auth, which our store and etcd both answer."""

import contextlib
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.json_format import MessageToDict

from kcore.env import Env
from kcore.etcd import errors
from kcore.etcd.client import Client
from kcore.ip import split_address
from kcore.network.grpc.status import Code, GrpcError
from tests.support import etcd
from tests.support.kstore.etcdapi.auth import BOTH, READ, WRITE, ask, perm

Stores = Callable[..., Awaitable[Any]]

OK: dict[str, Any] = {}
DENIED = errors.PERMISSION_DENIED
NOBODY = errors.USER_EMPTY
BAD_TOKEN = errors.INVALID_AUTH_TOKEN


def put(key: bytes, **fields: Any) -> dict[str, Any]:
    return {'request_put': {'key': key, **fields}}


def unknown(text: str) -> Callable[[], GrpcError]:
    return lambda: GrpcError(Code.UNKNOWN, text)


# Who calls, the method, the request, our answer, and that of etcd 3.4.23 if it differs (None: it is not asked).
# Where they differ, ours is that of etcd's later source. A login keeps its token under the name of who calls.
SCRIPT: list[tuple[Any, ...]] = [
    ('', 'AuthStatus', {}, {'authRevision': '1'}, None),
    ('', 'AuthDisable', {}, OK),
    ('', 'AuthEnable', {}, errors.ROOT_USER_NOT_EXIST),
    ('', 'UserAdd', {'password': 'p'}, NOBODY),
    ('', 'UserAdd', {'name': 'root', 'password': 'secret'}, OK),
    ('', 'UserAdd', {'name': 'root', 'password': 'p'}, errors.USER_ALREADY_EXIST),
    ('', 'Authenticate', {'name': 'root', 'password': 'secret'}, errors.AUTH_NOT_ENABLED),
    ('', 'AuthEnable', {}, errors.ROOT_ROLE_NOT_EXIST),
    ('', 'UserGrantRole', {'user': 'root', 'role': 'root'}, OK),
    ('', 'UserGrantRole', {'user': 'root', 'role': 'root'}, OK),
    ('', 'UserGrantRole', {'user': 'root', 'role': 'app'}, errors.ROLE_NOT_FOUND),
    ('', 'UserGrantRole', {'user': 'zoë', 'role': 'root'}, errors.USER_NOT_FOUND),
    ('', 'UserAdd', {'name': 'zoë', 'password': 'pä ss'}, OK),
    ('', 'UserAdd', {'name': 'cert', 'options': {'no_password': True}}, OK),
    ('', 'UserAdd', {'name': 'x', 'password': 'p' * 73}, unknown('bcrypt: password length exceeds 72 bytes'), None),
    ('', 'RoleAdd', {}, errors.ROLE_EMPTY),
    ('', 'RoleAdd', {'name': 'more'}, OK),
    ('', 'RoleAdd', {'name': 'app'}, OK),
    ('', 'RoleAdd', {'name': 'app'}, errors.ROLE_ALREADY_EXIST),
    ('', 'RoleGrantPermission', {'name': 'app'}, errors.PERMISSION_NOT_GIVEN, None),  # 3.4.23 crashes
    ('', 'RoleGrantPermission', perm('none', READ, b'a'), errors.ROLE_NOT_FOUND),
    ('', 'RoleGrantPermission', perm('app', READ, b'b', b'a'), errors.INVALID_AUTH_MGMT, None),
    ('', 'RoleGrantPermission', perm('app', WRITE, b'w'), OK),
    ('', 'RoleGrantPermission', perm('app', READ, b'a', b'c'), OK),
    ('', 'RoleGrantPermission', perm('app', BOTH, b'a', b'c'), OK),
    ('', 'RoleGrantPermission', perm('more', READ, b'c', b'e'), OK),
    ('', 'RoleGrantPermission', perm('more', READ, b'x', b'\0'), OK),
    ('', 'UserGrantRole', {'user': 'zoë', 'role': 'more'}, OK),
    ('', 'UserGrantRole', {'user': 'zoë', 'role': 'app'}, OK),
    ('', 'AuthEnable', {}, OK),
    # logins
    ('', 'KV/Put', {'key': b'a'}, NOBODY),
    ('', 'KV/Range', {'key': b'a'}, NOBODY),
    ('', 'UserList', {}, NOBODY),
    ('', 'AuthDisable', {}, NOBODY),
    ('', 'Watch', {'key': b'a'}, NOBODY, None),
    ('', 'Lease/LeaseGrant', {'ID': 1, 'TTL': 600}, NOBODY, None),
    ('', 'Lease/LeaseTimeToLive', {'ID': 1}, NOBODY, None),
    ('', 'Lease/LeaseLeases', {}, NOBODY, None),
    ('stranger', 'KV/Put', {'key': b'a'}, BAD_TOKEN),
    ('root', 'Authenticate', {'name': 'root', 'password': 'wrong'}, errors.AUTH_FAILED),
    ('root', 'Authenticate', {'name': 'none', 'password': 'secret'}, errors.AUTH_FAILED),
    ('root', 'Authenticate', {'name': 'cert'},
     unknown('auth: authentication failed, password was given for no password user')),
    ('root', 'Authenticate', {'name': 'root', 'password': 'secret'}, OK),
    ('zoë', 'Authenticate', {'name': 'zoë', 'password': 'pä ss'}, OK),
    ('root', 'AuthEnable', {}, OK),
    ('root', 'AuthStatus', {}, {'enabled': True, 'authRevision': '14'}, None),
    # accounts
    ('root', 'UserList', {}, {'users': ['cert', 'root', 'zoë']}),
    ('root', 'RoleList', {}, {'roles': ['app', 'more']}),
    ('root', 'UserGet', {'name': 'none'}, errors.USER_NOT_FOUND),
    ('root', 'RoleGet', {'role': 'root'}, errors.ROLE_NOT_FOUND),
    ('root', 'UserDelete', {'name': 'root'}, errors.INVALID_AUTH_MGMT),
    ('root', 'RoleDelete', {'role': 'root'}, errors.INVALID_AUTH_MGMT),
    ('root', 'UserRevokeRole', {'name': 'root', 'role': 'root'}, errors.INVALID_AUTH_MGMT),
    ('root', 'UserRevokeRole', {'name': 'cert', 'role': 'app'}, errors.ROLE_NOT_GRANTED),
    ('root', 'RoleRevokePermission', {'role': 'app', 'key': b'a'}, errors.PERMISSION_NOT_GRANTED),
    ('zoë', 'UserGet', {'name': 'zoë'}, {'roles': ['app', 'more']}),
    ('zoë', 'RoleGet', {'role': 'app'},
     {'perm': [{'permType': 'READWRITE', 'key': 'YQ==', 'range_end': 'Yw=='}, {'permType': 'WRITE', 'key': 'dw=='}]}),
    ('zoë', 'UserGet', {'name': 'root'}, DENIED),
    ('zoë', 'RoleGet', {'role': 'none'}, DENIED),
    ('zoë', 'RoleList', {}, DENIED),
    ('zoë', 'UserGrantRole', {'user': 'zoë', 'role': 'root'}, DENIED),
    ('zoë', 'UserChangePassword', {'name': 'zoë', 'password': 'p'}, DENIED),
    # keys
    ('zoë', 'KV/Put', {'key': b'b', 'prev_kv': True}, OK),
    ('zoë', 'KV/Put', {'key': b'c'}, DENIED),
    ('zoë', 'KV/Put', {'key': b'w'}, OK),
    ('zoë', 'KV/Put', {'key': b'w\0'}, DENIED),
    ('zoë', 'KV/Put', {'key': b'w', 'prev_kv': True}, DENIED),
    ('zoë', 'KV/Range', {'key': b'a', 'range_end': b'e', 'count_only': True}, {'count': '1'}),
    ('zoë', 'KV/Range', {'key': b'a', 'range_end': b'e\0'}, DENIED),
    ('zoë', 'KV/Range', {'key': b'a', 'range_end': b'\0', 'serializable': True}, DENIED),
    ('zoë', 'KV/Range', {'key': b'y', 'range_end': b'\0'}, OK),
    ('zoë', 'KV/DeleteRange', {'key': b'a', 'range_end': b'd'}, DENIED),
    ('zoë', 'KV/DeleteRange', {'key': b'w', 'prev_kv': True}, DENIED),
    ('zoë', 'KV/DeleteRange', {'key': b'w'}, {'deleted': '1'}),
    ('zoë', 'KV/Txn', {'compare': [{'key': b'w'}]}, DENIED),
    ('zoë', 'KV/Txn', {'compare': [{'key': b'w'}], 'success': [put(b'a')]}, DENIED),
    ('zoë', 'KV/Txn', {'success': [put(b'a')], 'failure': [put(b'c')]}, DENIED),
    ('zoë', 'KV/Txn', {'success': [{'request_txn': {'success': [put(b'c')]}}]}, DENIED, None),
    ('zoë', 'KV/Txn', {'success': [put(b'w', prev_kv=True)]}, DENIED, None),
    ('zoë', 'KV/Compact', {'revision': 2}, DENIED, None),
    ('root', 'KV/Compact', {'revision': 2}, OK),
    ('zoë', 'Watch', {'key': b'a', 'range_end': b'e'}, {'created': True}),
    ('zoë', 'Watch', {'key': b'w'}, DENIED),
    # leases
    ('zoë', 'Lease/LeaseGrant', {'ID': 1, 'TTL': 600}, {'ID': '1', 'TTL': '600'}),
    ('zoë', 'KV/Put', {'key': b'a', 'lease': 1}, OK),
    ('zoë', 'KeepAlive', {'ID': 1}, {'ID': '1', 'TTL': '600'}),
    ('zoë', 'Lease/LeaseLeases', {}, {'leases': [{'ID': '1'}]}),
    ('root', 'KV/Put', {'key': b'f', 'lease': 1}, OK),
    ('zoë', 'KV/Put', {'key': b'b', 'lease': 1}, DENIED),
    ('zoë', 'Lease/LeaseRevoke', {'ID': 1}, DENIED),
    ('zoë', 'KeepAlive', {'ID': 1}, DENIED, None),
    ('zoë', 'Lease/LeaseTimeToLive', {'ID': 1, 'keys': True}, DENIED, None),
    ('zoë', 'Lease/LeaseLeases', {}, DENIED, None),
    ('zoë', 'Lock/Lock', {'name': b'f'}, DENIED, unknown('etcdserver: permission denied')),
    # maintenance
    ('zoë', 'Maintenance/Defragment', {}, DENIED, unknown('auth: permission denied')),
    ('zoë', 'Maintenance/HashKV', {}, DENIED, unknown('auth: permission denied')),
    ('zoë', 'Snapshot', {}, DENIED, unknown('auth: permission denied')),
    ('zoë', 'Maintenance/MoveLeader', {'targetID': 9}, DENIED, None),
    ('zoë', 'Maintenance/Alarm', {'action': 'ACTIVATE', 'alarm': 'NOSPACE'}, DENIED, None),
    ('zoë', 'Maintenance/Alarm', {}, OK),
    ('', 'Maintenance/Alarm', {}, NOBODY, None),
    ('zoë', 'Cluster/MemberAdd', {'peerURLs': ['http://127.0.0.1:1']}, DENIED),
    ('zoë', 'Cluster/MemberRemove', {'ID': 9}, DENIED),
    ('zoë', 'Cluster/MemberPromote', {'ID': 9}, DENIED),
    ('zoë', 'Cluster/MemberUpdate', {'ID': 9, 'peerURLs': ['http://127.0.0.1:1']}, DENIED),
    # changes apply to tokens that exist
    ('root', 'RoleRevokePermission', {'role': 'app', 'key': b'w'}, OK),
    ('zoë', 'KV/Put', {'key': b'w'}, DENIED),
    ('root', 'RoleDelete', {'role': 'more'}, OK),
    ('zoë', 'KV/Range', {'key': b'd'}, DENIED),
    ('zoë', 'UserGet', {'name': 'zoë'}, {'roles': ['app']}),
    ('root', 'UserChangePassword', {'name': 'zoë', 'password': 'new'}, OK),
    ('zoë', 'KV/Put', {'key': b'b'}, BAD_TOKEN),
    ('zoë', 'Authenticate', {'name': 'zoë', 'password': 'new'}, OK),
    ('zoë', 'KV/Put', {'key': b'b'}, OK),
    ('root', 'UserDelete', {'name': 'zoë'}, OK),
    ('root', 'UserAdd', {'name': 'zoë', 'password': 'new'}, OK),
    ('zoë', 'KV/Range', {'key': b'b'}, BAD_TOKEN),
    ('root', 'AuthDisable', {}, OK),
    ('', 'KV/Put', {'key': b'c'}, OK),
    ('root', 'KV/Put', {'key': b'c'}, OK, BAD_TOKEN),
    ('', 'AuthEnable', {}, OK),
    ('root', 'KV/Put', {'key': b'c'}, BAD_TOKEN),
]  # fmt: skip


def described(error: GrpcError) -> str:
    """An error in the words of gRPC's Go library, which a refused watch gives as its reason."""
    return f'rpc error: code = {error.code.name.title().replace("_", "")} desc = {error}'


async def surprises(client: Client, column: int) -> list[str]:
    tokens = {'stranger': b'abc.1'}
    found = []
    for who, method, fields, *answers in SCRIPT:
        wanted = answers[column]
        if wanted is None:
            continue
        client.metadata = {b'token': tokens[who]} if who in tokens and method != 'Authenticate' else {}
        try:
            answer: Any = MessageToDict(await ask(client, method, fields), preserving_proto_field_name=True)
            answer.pop('header', None)
            if 'token' in answer:
                tokens[who] = answer.pop('token').encode()
            answer = answer.get('cancel_reason', answer)
        except GrpcError as e:
            answer = described(e)
        if answer != (described(wanted()) if callable(wanted) else wanted):
            found.append(f'{who} {method} {fields}: {answer}')
    return found


async def test_the_script_gets_the_answers_of_etcd(stores: Stores):
    store = await stores(1, bcrypt_cost=4)
    await store.leader()
    assert await surprises(await store.etcd(1), 0) == []


@pytest.mark.needs('etcd')
async def test_etcd_itself_gives_the_answers_of_the_script(env: Env, tmp_path: Path):
    with (
        etcd.running(tmp_path) as real,
        contextlib.closing(await Client.connect(env, *split_address(real.addresses[0]))) as client,
    ):
        assert await surprises(client, -1) == []
