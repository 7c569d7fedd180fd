"""`kctl edit`: change objects in an editor. Source: kubectl pkg/cmd/util/editor."""

import os
import re
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click

from kclient.blocking import manifests
from kclient.blocking.errors import CommandError, kubectl_text
from kclient.errors import ApiError
from kcore.env import Env
from kcore.meta.equality import equal
from kcore.meta.objects import Obj, uid_of
from kctl import printers
from kctl.verbs.lib import flags, threeway, writing
from kctl.verbs.lib.making import SAVE_CONFIG, annotated
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.lib.targets import Target, fetch, objects
from kubeling.files import read_argument_file

HEADER = (
    'Edit the object below. Lines that begin with # are ignored, and an empty file cancels the edit.',
    'If the result is invalid, the file is opened again with the errors.',
)
_LEADING_COMMENTS = re.compile(rb'\A(?:#.*\n)*')


@click.command('edit', cls=Verb)
@with_session
@flags.ARGS
@flags.FILES
@click.option('-o', '--output', default='yaml', type=click.Choice(['yaml', 'json']), help='Format of the file.')
@click.option('--subresource', default='', help='Edit this subresource, such as status.')
@SAVE_CONFIG
@writing.FIELD_MANAGER
@writing.VALIDATE
def command(session: Session, output: str, **options: Any) -> None:
    """Change objects in the editor of KUBE_EDITOR or EDITOR, or in vi: `edit deployment web`."""
    found = objects(session, options, bare=True)
    if session.failures:
        return
    if not found:
        raise CommandError('edit cancelled, no objects found')
    if below := options['subresource']:
        found = [(target, fetch(session, target, below)) for target, _ in found]
    originals = [(target, printers.without_managed_fields(obj)) for target, obj in found]
    shown = originals[0][1] if len(found) == 1 else printers.as_list(obj for _, obj in originals)
    text = (printers.to_yaml(shown) if output == 'yaml' else printers.to_json(shown)).encode()
    descriptor, name = tempfile.mkstemp(f'.{output}', 'kctl-edit-')
    os.close(descriptor)
    editing = Editing(session, options, originals, Path(name))
    try:
        editing.run(text, has_comments=output == 'yaml')
    finally:
        if editing.has_unsaved_changes:
            warn(f'A copy of your changes has been stored to "{name}"')
        else:
            os.unlink(name)


class Editing:
    """The rounds of one `kctl edit`. The editor is opened again as long as the result is invalid."""

    def __init__(
        self, session: Session, options: dict[str, Any], originals: Sequence[tuple[Target, Obj]], file: Path
    ) -> None:
        self._options = options
        self._writer = writing.Writer(session, options, 'kctl-edit')
        self._originals = {uid_of(obj): (target, obj) for target, obj in originals}
        self._file = file
        self.has_unsaved_changes = False

    def run(self, text: bytes, *, has_comments: bool) -> None:
        """Raises CommandError, ApiError, Unreachable."""
        errors: list[str] = []
        while True:
            lines = '\n'.join([*HEADER, *errors, '']).split('\n') if has_comments else []
            comments = ''.join(f'# {line}'.rstrip() + '\n' for line in lines)
            Env.real().disk.replace(self._file, comments.encode() + text, sync=False)
            exit_code = _open_editor(self._file)
            before, text = text, _LEADING_COMMENTS.sub(b'', read_argument_file(self._file))
            self.has_unsaved_changes = bool(text.strip()) and (bool(errors) or text != before)
            if exit_code:
                raise CommandError(f'the editor ended with exit code {exit_code}, so nothing was changed')
            if errors and text == before:
                raise CommandError('Edit cancelled, no valid changes were saved.')
            if not self.has_unsaved_changes:
                warn(f'Edit cancelled, {"no changes made" if text.strip() else "saved file was empty"}.')
                return
            errors = self._save()
            if not errors:
                self.has_unsaved_changes = False
                return
            warn('\n'.join(errors))

    def _save(self) -> list[str]:
        """Patch each changed object. Returns the errors that another round can correct."""
        try:
            edited = [manifest.obj for manifest in manifests.parse(read_argument_file(self._file), str(self._file))]
        except CommandError as e:
            return [f'error: {e}']
        pairs = [(*self._original(obj), obj) for obj in edited]
        errors = []
        for target, original, obj in pairs:
            if equal(original, obj):
                say(f'{target.label} skipped')
                continue
            kind, change = threeway.for_kind(
                original, annotated(obj) if self._options['save_config'] else obj, original
            )
            below = self._options['subresource']
            try:
                self._writer.patch(f'{target.path}/{below}' if below else target.path, kind, change, original)
            except ApiError as e:
                if e.reason not in ('Invalid', 'BadRequest'):
                    raise
                errors.append(kubectl_text(e))
                continue
            self._originals[uid_of(obj)] = target, obj
            say(f'{target.label} edited')
        return errors

    def _original(self, edited: Obj) -> tuple[Target, Obj]:
        """The object that an edited one was before. Raises CommandError."""
        if uid_of(edited) not in self._originals:
            raise CommandError(f'{printers.label(edited)} has a uid that none of the edited objects has')
        target, original = self._originals[uid_of(edited)]
        if _identity(edited) != _identity(original):
            raise CommandError('At least one of apiVersion, kind, namespace and name was changed')
        return target, original


def _identity(obj: Obj) -> tuple[str | None, ...]:
    return obj['apiVersion'], obj['kind'], obj['metadata'].get('namespace'), obj['metadata'].get('name')


def _open_editor(file: Path) -> int:
    """Run the user's editor. Its variable may hold arguments, so a shell reads it; the file's name stays text."""
    editor = os.environ.get('KUBE_EDITOR') or os.environ.get('EDITOR') or 'vi'
    return subprocess.run(['/bin/sh', '-c', f'{editor} "$1"', 'sh', file], check=False).returncode  # noqa: S603
