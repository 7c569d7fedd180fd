"""The messages of etcd 3.5 as tables, from which `messages` makes classes.

A field is `[ONEOF.]NAME[=NUMBER] TYPE`. Without a number it follows the field before, and `[]` makes it repeated.
`header` is short for `header ResponseHeader`. The values of an enum count from 0.
Source: etcd's kv.proto, auth.proto, rpc.proto, v3lock.proto and v3election.proto.
"""

ENUMS = {
    'AlarmType': 'NONE NOSPACE CORRUPT',
    'Event.EventType': 'PUT DELETE',
    'Permission.Type': 'READ WRITE READWRITE',
    'RangeRequest.SortOrder': 'NONE ASCEND DESCEND',
    'RangeRequest.SortTarget': 'KEY VERSION CREATE MOD VALUE',
    'Compare.CompareResult': 'EQUAL GREATER LESS NOT_EQUAL',
    'Compare.CompareTarget': 'VERSION CREATE MOD VALUE LEASE',
    'WatchCreateRequest.FilterType': 'NOPUT NODELETE',
    'AlarmRequest.AlarmAction': 'GET ACTIVATE DEACTIVATE',
    'DowngradeRequest.DowngradeAction': 'VALIDATE ENABLE CANCEL',
}
MESSAGES = {
    'KeyValue': 'key bytes, create_revision int64, mod_revision int64, version int64, value bytes, lease int64',
    'Event': 'type EventType, kv KeyValue, prev_kv KeyValue',
    'UserAddOptions': 'no_password bool',
    'User': 'name bytes, password bytes, roles string[], options UserAddOptions',
    'Permission': 'permType Type, key bytes, range_end bytes',
    'Role': 'name bytes, keyPermission Permission[]',
    'ResponseHeader': 'cluster_id uint64, member_id uint64, revision int64, raft_term uint64',
    'RangeRequest': (
        'key bytes, range_end bytes, limit int64, revision int64, sort_order SortOrder, sort_target SortTarget, '
        'serializable bool, keys_only bool, count_only bool, min_mod_revision int64, max_mod_revision int64, '
        'min_create_revision int64, max_create_revision int64'
    ),
    'RangeResponse': 'header, kvs KeyValue[], more bool, count int64',
    'PutRequest': 'key bytes, value bytes, lease int64, prev_kv bool, ignore_value bool, ignore_lease bool',
    'PutResponse': 'header, prev_kv KeyValue',
    'DeleteRangeRequest': 'key bytes, range_end bytes, prev_kv bool',
    'DeleteRangeResponse': 'header, deleted int64, prev_kvs KeyValue[]',
    'RequestOp': (
        'request.request_range RangeRequest, request.request_put PutRequest, '
        'request.request_delete_range DeleteRangeRequest, request.request_txn TxnRequest'
    ),
    'ResponseOp': (
        'response.response_range RangeResponse, response.response_put PutResponse, '
        'response.response_delete_range DeleteRangeResponse, response.response_txn TxnResponse'
    ),
    'Compare': (
        'result CompareResult, target CompareTarget, key bytes, target_union.version int64, '
        'target_union.create_revision int64, target_union.mod_revision int64, target_union.value bytes, '
        'target_union.lease int64, range_end=64 bytes'
    ),
    'TxnRequest': 'compare Compare[], success RequestOp[], failure RequestOp[]',
    'TxnResponse': 'header, succeeded bool, responses ResponseOp[]',
    'CompactionRequest': 'revision int64, physical bool',
    'CompactionResponse': 'header',
    'HashRequest': '',
    'HashKVRequest': 'revision int64',
    'HashKVResponse': 'header, hash uint32, compact_revision int64',
    'HashResponse': 'header, hash uint32',
    'SnapshotRequest': '',
    'SnapshotResponse': 'header, remaining_bytes uint64, blob bytes',
    'WatchRequest': (
        'request_union.create_request WatchCreateRequest, request_union.cancel_request WatchCancelRequest, '
        'request_union.progress_request WatchProgressRequest'
    ),
    'WatchCreateRequest': (
        'key bytes, range_end bytes, start_revision int64, progress_notify bool, filters FilterType[], prev_kv bool, '
        'watch_id int64, fragment bool'
    ),
    'WatchCancelRequest': 'watch_id int64',
    'WatchProgressRequest': '',
    'WatchResponse': (
        'header, watch_id int64, created bool, canceled bool, compact_revision int64, cancel_reason string, '
        'fragment bool, events=11 Event[]'
    ),
    'LeaseGrantRequest': 'TTL int64, ID int64',
    'LeaseGrantResponse': 'header, ID int64, TTL int64, error string',
    'LeaseRevokeRequest': 'ID int64',
    'LeaseRevokeResponse': 'header',
    'LeaseKeepAliveRequest': 'ID int64',
    'LeaseKeepAliveResponse': 'header, ID int64, TTL int64',
    'LeaseTimeToLiveRequest': 'ID int64, keys bool',
    'LeaseTimeToLiveResponse': 'header, ID int64, TTL int64, grantedTTL int64, keys bytes[]',
    'LeaseLeasesRequest': '',
    'LeaseStatus': 'ID int64',
    'LeaseLeasesResponse': 'header, leases LeaseStatus[]',
    'Member': 'ID uint64, name string, peerURLs string[], clientURLs string[], isLearner bool',
    'MemberAddRequest': 'peerURLs string[], isLearner bool',
    'MemberAddResponse': 'header, member Member, members Member[]',
    'MemberRemoveRequest': 'ID uint64',
    'MemberRemoveResponse': 'header, members Member[]',
    'MemberUpdateRequest': 'ID uint64, peerURLs string[]',
    'MemberUpdateResponse': 'header, members Member[]',
    'MemberListRequest': 'linearizable bool',
    'MemberListResponse': 'header, members Member[]',
    'MemberPromoteRequest': 'ID uint64',
    'MemberPromoteResponse': 'header, members Member[]',
    'DefragmentRequest': '',
    'DefragmentResponse': 'header',
    'MoveLeaderRequest': 'targetID uint64',
    'MoveLeaderResponse': 'header',
    'AlarmRequest': 'action AlarmAction, memberID uint64, alarm AlarmType',
    'AlarmMember': 'memberID uint64, alarm AlarmType',
    'AlarmResponse': 'header, alarms AlarmMember[]',
    'DowngradeRequest': 'action DowngradeAction, version string',
    'DowngradeResponse': 'header, version string',
    'StatusRequest': '',
    'StatusResponse': (
        'header, version string, dbSize int64, leader uint64, raftIndex uint64, raftTerm uint64, '
        'raftAppliedIndex uint64, errors string[], dbSizeInUse int64, isLearner bool'
    ),
    'AuthEnableRequest': '',
    'AuthDisableRequest': '',
    'AuthStatusRequest': '',
    'AuthenticateRequest': 'name string, password string',
    'AuthUserAddRequest': 'name string, password string, options UserAddOptions, hashedPassword string',
    'AuthUserGetRequest': 'name string',
    'AuthUserDeleteRequest': 'name string',
    'AuthUserChangePasswordRequest': 'name string, password string, hashedPassword string',
    'AuthUserGrantRoleRequest': 'user string, role string',
    'AuthUserRevokeRoleRequest': 'name string, role string',
    'AuthRoleAddRequest': 'name string',
    'AuthRoleGetRequest': 'role string',
    'AuthUserListRequest': '',
    'AuthRoleListRequest': '',
    'AuthRoleDeleteRequest': 'role string',
    'AuthRoleGrantPermissionRequest': 'name string, perm Permission',
    'AuthRoleRevokePermissionRequest': 'role string, key bytes, range_end bytes',
    'AuthEnableResponse': 'header',
    'AuthDisableResponse': 'header',
    'AuthStatusResponse': 'header, enabled bool, authRevision uint64',
    'AuthenticateResponse': 'header, token string',
    'AuthUserAddResponse': 'header',
    'AuthUserGetResponse': 'header, roles string[]',
    'AuthUserDeleteResponse': 'header',
    'AuthUserChangePasswordResponse': 'header',
    'AuthUserGrantRoleResponse': 'header',
    'AuthUserRevokeRoleResponse': 'header',
    'AuthRoleAddResponse': 'header',
    'AuthRoleGetResponse': 'header, perm Permission[]',
    'AuthRoleListResponse': 'header, roles string[]',
    'AuthUserListResponse': 'header, users string[]',
    'AuthRoleDeleteResponse': 'header',
    'AuthRoleGrantPermissionResponse': 'header',
    'AuthRoleRevokePermissionResponse': 'header',
    'LockRequest': 'name bytes, lease int64',
    'LockResponse': 'header, key bytes',
    'UnlockRequest': 'key bytes',
    'UnlockResponse': 'header',
    'CampaignRequest': 'name bytes, lease int64, value bytes',
    'CampaignResponse': 'header, leader LeaderKey',
    'LeaderKey': 'name bytes, key bytes, rev int64, lease int64',
    'LeaderRequest': 'name bytes',
    'LeaderResponse': 'header, kv KeyValue',
    'ResignRequest': 'leader LeaderKey',
    'ResignResponse': 'header',
    'ProclaimRequest': 'leader LeaderKey, value bytes',
    'ProclaimResponse': 'header',
}
