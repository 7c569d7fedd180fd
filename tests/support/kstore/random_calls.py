"""Random calls of all kinds, for the model behind `LocalStore.check`."""

import random

from kcore.etcd import messages as pb
from kstore.model import NO_END, Do, PutFlag, RangeFlag, RangeQuery, Target

KEYS = [b'a', b'b', b'c', b'd', b'e']
VALUES = [b'', b'1', b'2']
PUT_FLAGS = ('prev_kv', 'ignore_value', 'ignore_lease')
RANGE_FIELDS = (
    'key', 'range_end', 'limit', 'revision', 'sort_target', 'sort_order',
    'min_mod_revision', 'max_mod_revision', 'min_create_revision', 'max_create_revision',
)  # fmt: skip


class Calls:
    """Random calls of all kinds."""

    def __init__(self, seed: int, lease: int) -> None:
        self.rng = random.Random(seed)
        self.lease = lease
        self.revision = 1

    def span(self):
        return [self.rng.choice(KEYS), self.rng.choice([None, None, NO_END, *KEYS])]

    def past(self):
        return self.rng.choice([0, 0, max(1, self.revision - self.rng.randrange(6))])

    def compares(self):
        rng = self.rng
        operands = [rng.randrange(3), self.past(), self.past(), rng.choice(VALUES), rng.choice([0, self.lease])]
        return [[*self.span(), t, rng.randrange(4), operands[t]] for t in rng.sample(list(Target), rng.randrange(2))]

    def steps(self, depth):
        rng = self.rng
        options = [rng.randrange(3), self.past(), rng.randrange(3), rng.randrange(5), rng.randrange(3)]
        kinds = [
            [Do.PUT, rng.choice(KEYS), rng.choice(VALUES), rng.choice([0, self.lease]), rng.randrange(2)],
            [Do.PUT, rng.choice(KEYS), b'', 0, rng.randrange(8)],
            [Do.DELETE, *self.span(), rng.randrange(2)],
            [Do.RANGE, *self.span(), *options, *(self.past() for _ in range(4))],
            [Do.RANGE, *self.span()],
        ]
        if depth:
            kinds.append([Do.TXN, self.compares(), self.steps(depth - 1), self.steps(depth - 1)])
        return rng.sample(kinds, rng.randrange(4))

    def any(self, client):
        rng = self.rng
        key = rng.choice(KEYS)
        flag = rng.random() < 0.3
        sort = (rng.randrange(5), rng.randrange(3))
        bounds = tuple(self.past() for _ in range(4))
        calls = [
            lambda: client.get(key, revision=self.past(), serializable=flag),
            lambda: client.range(*self.span(), limit=rng.randrange(3), sort=sort, bounds=bounds, keys_only=flag),
            lambda: client.range(*self.span(), revision=self.past(), count_only=flag),
            lambda: client.range(*self.span(), limit=rng.randrange(3), revision=self.past(), sort=(0, sort[1])),
            lambda: client.delete_range(*self.span(), prev_kv=flag),
            lambda: client.delete(key),
            lambda: client.cas(key, self.past(), b'2', lease=rng.choice([0, self.lease])),
            lambda: client.cad(key, self.past()),
            *[lambda: client.put(key, rng.choice(VALUES), lease=rng.choice([0, self.lease]), prev_kv=flag)] * 4,
            *[lambda: client.txn(self.compares(), self.steps(1), self.steps(1))] * 4,
        ]
        return rng.choice(calls)()

    def any_of_etcd(self, client):
        """Make one call in etcd's protocol."""
        if self.rng.random() < 0.5:
            return client.call('KV/Txn', self._txn(self.compares(), self.steps(1), self.steps(1)))
        while not (steps := self.steps(0)):
            pass
        operation = self._operation(steps[0])
        name = operation.WhichOneof('request')
        return client.call('KV/' + name.removeprefix('request').title().replace('_', ''), getattr(operation, name))

    def _txn(self, compares, success, failure):
        operands = ('version', 'create_revision', 'mod_revision', 'value', 'lease')
        compare = [
            pb.Compare(key=key, range_end=end, target=target, result=relation, **{operands[target]: operand})
            for key, end, target, relation, operand in compares
        ]
        return pb.TxnRequest(
            compare=compare, success=map(self._operation, success), failure=map(self._operation, failure)
        )

    def _operation(self, step):
        match step:
            case [Do.PUT, key, value, lease, flags]:
                names = {name: bool(flags & PutFlag[name.upper()]) for name in PUT_FLAGS}
                return pb.RequestOp(request_put={'key': key, 'value': value, 'lease': lease, **names})
            case [Do.DELETE, key, end, flags]:
                return pb.RequestOp(request_delete_range={'key': key, 'range_end': end, 'prev_kv': bool(flags)})
            case [Do.TXN, *parts]:
                return pb.RequestOp(request_txn=self._txn(*parts))
        query = RangeQuery(*step[1:])
        request = pb.RangeRequest(
            **dict(zip(RANGE_FIELDS, (*query[:4], *query[5:]), strict=True)),
            count_only=bool(query.flags & RangeFlag.COUNT_ONLY),
            keys_only=bool(query.flags & RangeFlag.KEYS_ONLY),
            serializable=self.rng.random() < 0.3,
        )
        return pb.RequestOp(request_range=request)
