"""The methods of etcd 3.5. Source: etcd's rpc.proto, v3lock.proto and v3election.proto."""

from typing import Any, NamedTuple

from kcore.etcd.messages import CLASSES

_PACKAGES = {'Lock': 'v3lockpb', 'Election': 'v3electionpb'}
_BIDIRECTIONAL = ('Watch/Watch', 'Lease/LeaseKeepAlive')
_ANSWER_OFTEN = (*_BIDIRECTIONAL, 'Maintenance/Snapshot', 'Election/Observe')
_TABLE = {
    'KV/Range': ('Range', 'kv/range'),
    'KV/Put': ('Put', 'kv/put'),
    'KV/DeleteRange': ('DeleteRange', 'kv/deleterange'),
    'KV/Txn': ('Txn', 'kv/txn'),
    'KV/Compact': ('Compaction', 'kv/compaction'),
    'Watch/Watch': ('Watch', 'watch'),
    'Lease/LeaseGrant': ('LeaseGrant', 'lease/grant'),
    'Lease/LeaseRevoke': ('LeaseRevoke', 'lease/revoke'),
    'Lease/LeaseKeepAlive': ('LeaseKeepAlive', 'lease/keepalive'),
    'Lease/LeaseTimeToLive': ('LeaseTimeToLive', 'lease/timetolive'),
    'Lease/LeaseLeases': ('LeaseLeases', 'lease/leases'),
    'Cluster/MemberAdd': ('MemberAdd', 'cluster/member/add'),
    'Cluster/MemberRemove': ('MemberRemove', 'cluster/member/remove'),
    'Cluster/MemberUpdate': ('MemberUpdate', 'cluster/member/update'),
    'Cluster/MemberList': ('MemberList', 'cluster/member/list'),
    'Cluster/MemberPromote': ('MemberPromote', 'cluster/member/promote'),
    'Maintenance/Alarm': ('Alarm', 'maintenance/alarm'),
    'Maintenance/Status': ('Status', 'maintenance/status'),
    'Maintenance/Defragment': ('Defragment', 'maintenance/defragment'),
    'Maintenance/Hash': ('Hash', 'maintenance/hash'),
    'Maintenance/HashKV': ('HashKV', 'maintenance/hashkv'),
    'Maintenance/Snapshot': ('Snapshot', 'maintenance/snapshot'),
    'Maintenance/MoveLeader': ('MoveLeader', 'maintenance/transfer-leadership'),
    'Maintenance/Downgrade': ('Downgrade', 'maintenance/downgrade'),
    'Auth/AuthEnable': ('AuthEnable', 'auth/enable'),
    'Auth/AuthDisable': ('AuthDisable', 'auth/disable'),
    'Auth/AuthStatus': ('AuthStatus', 'auth/status'),
    'Auth/Authenticate': ('Authenticate', 'auth/authenticate'),
    'Auth/UserAdd': ('AuthUserAdd', 'auth/user/add'),
    'Auth/UserGet': ('AuthUserGet', 'auth/user/get'),
    'Auth/UserList': ('AuthUserList', 'auth/user/list'),
    'Auth/UserDelete': ('AuthUserDelete', 'auth/user/delete'),
    'Auth/UserChangePassword': ('AuthUserChangePassword', 'auth/user/changepw'),
    'Auth/UserGrantRole': ('AuthUserGrantRole', 'auth/user/grant'),
    'Auth/UserRevokeRole': ('AuthUserRevokeRole', 'auth/user/revoke'),
    'Auth/RoleAdd': ('AuthRoleAdd', 'auth/role/add'),
    'Auth/RoleGet': ('AuthRoleGet', 'auth/role/get'),
    'Auth/RoleList': ('AuthRoleList', 'auth/role/list'),
    'Auth/RoleDelete': ('AuthRoleDelete', 'auth/role/delete'),
    'Auth/RoleGrantPermission': ('AuthRoleGrantPermission', 'auth/role/grant'),
    'Auth/RoleRevokePermission': ('AuthRoleRevokePermission', 'auth/role/revoke'),
    'Lock/Lock': ('Lock', 'lock/lock'),
    'Lock/Unlock': ('Unlock', 'lock/unlock'),
    'Election/Campaign': ('Campaign', 'election/campaign'),
    'Election/Proclaim': ('Proclaim', 'election/proclaim'),
    'Election/Leader': ('Leader', 'election/leader'),
    'Election/Observe': ('Leader', 'election/observe'),
    'Election/Resign': ('Resign', 'election/resign'),
}
"""Each method's messages, without `Request` and `Response`, and its path below /v3/."""


class Method(NamedTuple):
    name: str
    path: bytes
    """The path of the gRPC call."""
    route: str
    """The path of the JSON gateway, below /v3/."""
    request: Any
    response: Any
    streams_requests: bool
    streams_responses: bool


def _method(name: str, stem: str, route: str) -> Method:
    path = f'/{_PACKAGES.get(name.partition("/")[0], "etcdserverpb")}.{name}'.encode()
    request = CLASSES[stem + 'Request']
    response = CLASSES[stem + 'Response']
    return Method(name, path, route, request, response, name in _BIDIRECTIONAL, name in _ANSWER_OFTEN)


METHODS = {name: _method(name, *row) for name, row in _TABLE.items()}
