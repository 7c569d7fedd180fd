"""One change of one object: the versions before and after, its author, and its JSON form."""

from collections.abc import Callable
from functools import cached_property
from typing import NamedTuple

from kapi.history import fields
from kapi.history.records import TOO_LARGE, Record, RequestNote, time_text
from kapi.registry.catalog import key_prefix
from kapi.storage.codec import decode
from kapi.storage.encryption import ENCRYPTED_PREFIXES
from kcore.contracts.causes import Cause
from kcore.contracts.users import NODE_USER
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, deleting, meta, name_of, namespace_of


class Ref(NamedTuple):
    """An object, or without a name all objects of a resource in a namespace or in the cluster."""

    resource: Resource
    namespace: str = ''
    name: str = ''

    @classmethod
    def of(cls, resource: Resource, obj: Obj) -> Ref:
        return cls(resource, namespace_of(obj), name_of(obj))

    @property
    def key(self) -> str:
        return key_prefix(self.resource) + (f'{self.namespace}/' if self.namespace else '') + self.name

    @property
    def label(self) -> str:
        return f'{self.resource.kind.lower()}/{self.name}'

    @property
    def args(self) -> str:
        """The arguments that name the object on a command line, with `-n NAMESPACE` if it has one."""
        return f'{self.label} -n {self.namespace}' if self.namespace else self.label

    def json(self) -> Obj:
        r = self.resource
        place = {'namespace': self.namespace} if self.namespace else {}
        return {'apiVersion': r.api_version, 'kind': r.kind, 'resource': r.plural, **place, 'name': self.name}


class Change:
    def __init__(
        self, ref: Ref, record: Record, previous: Record | None, opened: Callable[[Record], bytes | None]
    ) -> None:
        """Describe the change from the `previous` record to `record`.

        `opened` gives a record's value in clear text, or None if its encryption key is gone.
        """
        self.ref = ref
        self.record = record
        self._opened = opened
        self._previous = previous if previous is not None and previous.type != 'deleted' else None

    def _decoded(self, record: Record | None) -> Obj:
        value = self._opened(record) if record is not None else None
        return decode(value, record.rv) if record is not None and value else {}

    @cached_property
    def old(self) -> Obj:
        """The version before the change; empty if there is no readable one."""
        return self._decoded(self._previous)

    @cached_property
    def new(self) -> Obj:
        """The version after the change; for a deletion, the last version."""
        return self._decoded(self.record)

    @cached_property
    def fields(self) -> list[Obj]:
        if not (self.old and self.new) or self.record.type == 'deleted':
            return []
        return fields.changed_fields(self.old, self.new, secret=self.record.key.startswith(ENCRYPTED_PREFIXES))

    @property
    def is_unrecorded(self) -> bool:
        """Whether the history has left out the content of one of the two versions."""
        return not self.record.value or (self._previous is not None and not self._previous.value)

    @property
    def status_only(self) -> bool:
        return bool(self.fields) and all(map(fields.is_status, self.fields))

    @property
    def requests_deletion(self) -> bool:
        return bool(self.old) and not deleting(self.old) and (deleting(self.new) or self.record.type == 'deleted')

    @property
    def cause(self) -> Cause:
        return Cause.parse(note_of(self.record).cause)

    def author(self) -> Obj:
        """Who made the change. Without a note of the request, managedFields may still name the program."""
        known = meta(self.old).get('managedFields') or ()
        entries = [e for e in meta(self.new).get('managedFields') or () if e not in known]
        if not self.old:
            entries = [e for e in entries if e.get('subresource') != 'status']
        newest: Obj = max(reversed(entries), key=lambda e: e.get('time') or '', default={})
        return author_of(self.record, newest.get('manager', ''))

    def _summary(self, shown: list[Obj]) -> str:
        match self.record.type:
            case 'created' | 'deleted':
                return self.record.type
            case _ if self.is_unrecorded:
                what = 'seen by the history' if self.record.type == 'observed' else 'updated'
                return f'{what}; the details are unknown, because {TOO_LARGE}'
            case _ if not self.new or (self._previous is not None and not self.old):
                return 'unreadable, because its encryption key is gone'
            case 'observed' if not self.old:
                return 'first seen by the history'
            case 'observed' if not self.fields:  # a move of the store gives every object a new resourceVersion
                return 'stored again without a change'
            case 'observed':
                return f'changed during a gap: {fields.summarise_change(shown)}'
        return 'deletion requested' if self.requests_deletion else fields.summarise_change(shown) or 'no visible change'

    def json(self, *, with_values: bool) -> Obj:
        shown = self.fields if with_values else [*map(fields.masked, self.fields)]
        return {
            'time': time_text(self.record.at),
            'type': self.record.type,
            'object': self.ref.json(),
            'resourceVersion': str(self.record.rv),
            'author': self.author(),
            'summary': self._summary(shown),
            'fields': shown,
            'statusOnly': self.status_only,
        }


def note_of(record: Record) -> RequestNote:
    return RequestNote(*(record.note or ('',))[: len(RequestNote._fields)])


def author_of(record: Record, manager: str = '') -> Obj:
    note = note_of(record)
    cause = Cause.parse(note.cause)
    user = f'{note.impersonator} as {note.user}' if note.impersonator else note.user or 'unknown user'
    tool = f'{cause.controller} controller' if cause.controller else cause.command or note.agent.partition('/')[0]
    # Any client can claim to be a controller, so only the control plane's own user names are left out.
    if user == 'system:kube-controller-manager' and cause.controller:
        text = tool
    elif user == 'system:kube-scheduler':
        text = 'scheduler'
    elif user.startswith(NODE_USER):
        text = f'node agent of {user.removeprefix(NODE_USER)}'
    else:
        text = f'{user} ({tool or manager})' if tool or manager else user
    author = {
        'text': text,
        'user': note.user,
        'impersonatedBy': note.impersonator,
        'agent': note.agent,
        'manager': manager,
        'command': cause.command,
        'controller': cause.controller,
        'reconcile': cause.reconcile,
        'verb': note.verb,
        'subresource': note.subresource,
        'auditID': note.audit_id,
    }
    return {name: value for name, value in author.items() if value}
