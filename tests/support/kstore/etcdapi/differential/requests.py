"""The seeded stream of requests. Few keys and few values make compares, sorts and conflicts interesting.

It leaves out what docs/operate/kstore.md lists, and the requests that make etcd 3.4.23 or 3.5.1 panic.
"""

import random
from typing import Any

from kcore.etcd import messages as pb

KEYS = [
    b'\0', b'a', b'a\0', b'a/', *(b'a/%d' % n for n in range(8)), b'a0', b'b', b'b/\xff', b'b/\xff\xff', b'c', b'\xff',
    *(b'long/' + b'k' * 600 + tail for tail in (b'', b'a', b'b')),
]  # fmt: skip
VALUES = [b'', b'0', b'1', b'2', b'\0', b'\xff', b'v' * 300]
LEASES = [1, 2, 3, 0x7F, 1 << 40, (1 << 63) - 1, -5]
LONG_S = 1_000_000
"""A time to live that outlasts the run."""
OPERANDS = ('version', 'create_revision', 'mod_revision', 'value', 'lease')

Fields = dict[str, Any]


class Requests:
    """`learn` must see each response, so that most revisions and leases in later requests exist."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.revision = 1
        self.compacted = 0
        self._leases: dict[int, None] = {}
        self._leader: Any = None
        self._deletes = True
        """Whether a transaction may delete, or else keep a value or a lease. etcd panics if one key gets both."""
        self._makers = {
            'KV/Range': (24, self._range),
            'KV/Put': (22, self._put),
            'KV/DeleteRange': (4, self._delete),
            'KV/Txn': (32, self._outer_txn),
            'KV/Compact': (0.3, self._compaction),
            'Lease/LeaseGrant': (3, self._grant),
            'Lease/LeaseRevoke': (1, self._of_lease),
            'Lease/LeaseKeepAlive': (1, self._of_lease),
            'Lease/LeaseLeases': (0.5, dict),
            'Lease/LeaseTimeToLive': (2, lambda: self._of_lease() | {'keys': self._may(0.7)}),
            'Lock/Lock': (0.5, self._contender),
            'Lock/Unlock': (0.3, self._unlock),
            'Election/Campaign': (0.5, lambda: self._contender() | {'value': self.rng.choice(VALUES)}),
            'Election/Proclaim': (0.5, lambda: {'leader': self._leader, 'value': self.rng.choice(VALUES)}),
            'Election/Resign': (0.2, lambda: {'leader': self._leader}),
            'Election/Leader': (0.5, lambda: {'name': self._contender()['name']}),
            'Watch/Watch': (1.5, self._watch),
        }
        self._names, self._weights = list(self._makers), [weight for weight, _ in self._makers.values()]

    def next(self) -> tuple[str, Fields]:
        (name,) = self.rng.choices(self._names, self._weights)
        return name, self._makers[name][1]()

    def learn(self, name: str, request: Any, response: Any) -> None:
        self.revision = max(self.revision, response.header.revision)
        if name == 'KV/Compact':
            self.compacted = request.revision
        elif name == 'Lease/LeaseGrant':
            self._leases[request.ID] = None
        elif name == 'Lease/LeaseRevoke':
            del self._leases[request.ID]
        elif name == 'Election/Campaign':
            self._leader = response.leader

    def _may(self, chance: float) -> bool:
        return self.rng.random() < chance

    def _key(self) -> bytes:
        return b'' if self._may(0.003) else self.rng.choice(KEYS)

    def _span(self, chance: float) -> Fields:
        """One key, or with this chance a range: a prefix, all from a key on, or any two keys."""
        if not self._may(chance):
            return {'key': self._key()}
        key, end = self.rng.choice([(b'a/', b'a0'), (self._key(), b'\0'), *[(self._key(), self._key())] * 3])
        return {'key': key, 'range_end': end}

    def _some_revision(self) -> int:
        if self._may(0.12):
            return self.rng.choice([-1, 1, self.compacted - 1, self.compacted, self.revision + 1, self.revision + 2])
        return max(1, self.revision - int(self.rng.expovariate(0.1)))

    def _lease(self) -> int:
        return self.rng.choice(list(self._leases) if self._leases and self._may(0.9) else LEASES)

    def _range(self) -> Fields:
        rng = self.rng
        fields = self._span(0.7)
        fields |= {flag: self._may(0.12) for flag in ('serializable', 'keys_only', 'count_only')}
        if self._may(0.3):
            fields['revision'] = self._some_revision()
        if self._may(0.4):
            fields['limit'] = rng.choice([-1, 1, 1, 2, 3, 5, 100])
        if self._may(0.3):
            target = rng.randrange(4 if fields['keys_only'] else 5)
            fields |= {'sort_target': target, 'sort_order': rng.randrange('limit' in fields and target > 0, 3)}
        for bound in ('min_mod', 'max_mod', 'min_create', 'max_create'):
            if self._may(0.05):
                fields[f'{bound}_revision'] = self._some_revision()
        return fields

    def _put(self, *, keeps: bool = True) -> Fields:
        fields = {'key': self._key(), 'value': self.rng.choice(VALUES), 'prev_kv': self._may(0.3)}
        if self._may(0.2):
            fields['lease'] = self._lease()
        for name in ('value', 'lease'):
            if keeps and self._may(0.06):
                fields[f'ignore_{name}'] = True
                if self._may(0.9):
                    fields.pop(name, None)
        return fields

    def _delete(self) -> Fields:
        return self._span(0.25) | {'prev_kv': self._may(0.5)}

    def _compare(self) -> Fields:
        rng = self.rng
        target = rng.randrange(5)
        kind = rng.randrange(5) if self._may(0.03) else target
        revision = rng.choice([0, self._some_revision()])
        operand = (rng.randrange(4), revision, revision, rng.choice(VALUES), rng.choice([0, self._lease()]))[kind]
        return self._span(0.15) | {'target': target, 'result': rng.randrange(4), OPERANDS[kind]: operand}

    def _outer_txn(self) -> Fields:
        self._deletes = self._may(0.6)
        if self._may(0.15):  # as kube-apiserver writes
            key = self._key()
            unchanged = {'key': key, 'target': pb.Compare.MOD, 'mod_revision': self.rng.choice([0, self.revision])}
            put = {'request_put': self._put(keeps=False) | {'key': key, 'prev_kv': False}}
            return {'compare': [unchanged], 'success': [put], 'failure': [{'request_range': {'key': key}}]}
        if self._may(0.005):  # around the limit, which nested transactions share
            inner = {'request_txn': {'compare': [{'key': b'a'}] * self.rng.randrange(3)}}
            return {'success': [*[{'request_range': {'key': b'a'}}] * self.rng.randrange(125, 130), inner]}
        return self._txn(0)

    def _txn(self, depth: int) -> Fields:
        rng = self.rng
        compares = [self._compare() for _ in range(rng.choice([0, 1, 1, 1, 2]))]
        success, failure = ([self._operation(depth) for _ in range(rng.randrange(4))] for _ in range(2))
        return {'compare': compares, 'success': success, 'failure': failure}

    def _operation(self, depth: int) -> Fields:
        roll = self.rng.random()
        if roll < 0.002:
            return {}
        if roll < 0.12 and depth < 3:
            return {'request_txn': self._txn(depth + 1)}
        if roll < 0.3 and self._deletes:
            return {'request_delete_range': self._delete()}
        if roll < 0.65:
            return {'request_put': self._put(keeps=not self._deletes)}
        read = self._range()
        return {'request_range': read | {'revision': max(read.get('revision', 0), 0)}}

    def _compaction(self) -> Fields:
        return {'revision': self._some_revision() or 1, 'physical': self._may(0.03)}

    def _grant(self) -> Fields:
        return {'ID': self.rng.choice(LEASES), 'TTL': self.rng.choice([LONG_S] * 8 + [9_000_000_000, 9_000_000_001])}

    def _of_lease(self) -> Fields:
        return {'ID': self._lease()}

    def _contender(self) -> Fields:
        """Each lease has a queue of its own, so that no request waits."""
        lease = self._lease()
        return {'name': b'queue%d' % lease, 'lease': lease}

    def _unlock(self) -> Fields:
        return {'key': b'' if self._may(0.1) else b'queue%d/%x' % ((self._lease(),) * 2)}

    def _watch(self) -> Fields:
        """A watch at the compacted revision is left out: etcd before 3.5.16 has lost a deletion there."""
        fields = self._span(0.6) | {'prev_kv': self._may(0.5), 'fragment': self._may(0.2)}
        fields['filters'] = [kind for kind in (0, 1, 7) if self._may(0.15)]
        if self._may(0.2):
            fields['watch_id'] = self.rng.choice([1, 2, 1000, 1001])
        if self._may(0.5) and (start := self._some_revision()) > 0 and start != self.compacted:
            fields['start_revision'] = start
        return {'create_request': fields}
