"""`kctl set env`: the environment variables of containers. Source: kubectl pkg/cmd/set/set_env.go, set/env."""

import re
from collections.abc import Iterator
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.objects import Obj, name_of
from kctl.verbs.lib import flags, targets, values
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.set.updating import CONTAINERS, OPTIONS, containers_of, update
from kubeling.files import read_argument_text

REFERENCES = {'ConfigMap': 'configMapKeyRef', 'Secret': 'secretKeyRef'}


@click.command('env', cls=Verb)
@with_session
@OPTIONS
@CONTAINERS
@click.option('-e', '--env', 'changes', multiple=True, help='NAME=value, NAME- or -; may be repeated.')
@click.option('--from', 'source', default='', help='configmap/NAME or secret/NAME: a variable for each of its keys.')
@click.option('--keys', multiple=True, callback=flags.listed, help='With --from: only these keys.')
@click.option('--prefix', default='', help='Put this before each name.')
@click.option('--overwrite/--no-overwrite', default=True, help='Replace values that are there already.')
@click.option('--list', 'list_', is_flag=True, help='Print the variables, and change nothing.')
def command(session: Session, **options: Any) -> None:
    """Set or remove variables: `set env deploy/web MODE=test OLD-`. A `-` reads lines of NAME=value from the input."""
    args, changes = values.split_changes(
        options['args'], 'environment', lambda arg: arg == '-' or values.is_assignment(arg)
    )
    if options['list_'] and options['output']:
        raise CommandError('--list and --output may not be specified together')
    if options['keys'] and not options['source']:
        raise CommandError('when specifying --keys, a configmap or secret must be provided with --from')
    variables, removed = _parse([*options['changes'], *changes])
    if options['source']:
        variables += _from_object(session, options)
    # Of two variables with one name, the first counts.
    wanted: dict[str, Obj] = {}
    for variable in variables:
        name = options['prefix'] + variable['name']
        wanted.setdefault(name, variable | {'name': name})

    def change(obj: Obj) -> None:
        found = containers_of(obj, options['containers'])
        if not found:
            warn(
                f'Warning: {obj["kind"]}/{name_of(obj)} does not have any containers matching "{options["containers"]}"'
            )
        for container in found:
            present = container.get('env') or []
            if not options['overwrite']:
                _refuse_overwriting(present, wanted)
            names = {variable['name'] for variable in present}
            env = [wanted.get(old['name'], old) for old in present if old['name'] not in removed]
            env += [new for name, new in wanted.items() if name not in names]
            if options['list_']:
                say('\n'.join([f'# {obj["kind"]} {name_of(obj)}, container {container["name"]}', *map(_line, env)]))
            elif env:
                container['env'] = env
            else:
                container.pop('env', None)

    update(session, options | {'args': args}, change, 'env updated')


def _parse(changes: list[str]) -> tuple[list[Obj], set[str]]:
    """The variables to set, and the names to remove. Raises CommandError."""
    pairs = []
    removed = set()
    for text in changes:
        if text == '-':
            given = read_argument_text(None)
            lines = (line.partition('#')[0] for line in given.splitlines())
            pairs += [values.pair(line, 'environment variable') for line in lines if '=' in line]
        elif '=' in text or not text.endswith('-'):
            pairs.append(values.pair(text, 'environment variable'))
            if not re.fullmatch(r'[-._a-zA-Z][-._a-zA-Z0-9]*', pairs[-1][0]):
                raise CommandError(f'"{pairs[-1][0]}" is not a valid key name')
        else:
            removed.add(text[:-1])
    if not removed.isdisjoint(name for name, _ in pairs):
        raise CommandError('can not both modify and remove the same environment variable in the same command')
    return [values.given({'name': name, 'value': value}) for name, value in pairs], removed


def _from_object(session: Session, options: dict[str, Any]) -> Iterator[Obj]:
    """A variable for each key of the ConfigMap or Secret of --from. Raises CommandError, ApiError."""
    [target] = targets.named(session, [options['source']])
    source = targets.fetch(session, target)
    if source['kind'] not in REFERENCES:
        raise CommandError('unsupported resource specified in --from')
    for key in source.get('data') or ():
        if not options['keys'] or key in options['keys']:
            name = re.sub('[^a-zA-Z0-9_]', '_', key).upper()
            if name != key:
                warn(f'Warning: key {key} transferred to {name}')
            yield {'name': name, 'valueFrom': {REFERENCES[source['kind']]: {'name': target.name, 'key': key}}}


def _refuse_overwriting(present: list[Obj], wanted: dict[str, Obj]) -> None:
    for old in present:
        if wanted.get(old['name'], old).get('value') != old.get('value'):
            raise CommandError(
                f"'{old['name']}' already has a value ({old.get('value', '')}), and --overwrite is false"
            )


def _line(variable: Obj) -> str:
    match variable.get('valueFrom'):
        case None:
            return f'{variable["name"]}={variable.get("value", "")}'
        case {'configMapKeyRef': reference}:
            origin = f'configmap {reference["name"]}, key {reference["key"]}'
        case {'secretKeyRef': reference}:
            origin = f'secret {reference["name"]}, key {reference["key"]}'
        case {'fieldRef': reference}:
            origin = f'field path {reference["fieldPath"]}'
        case {'resourceFieldRef': reference}:
            origin = f'resource field {"/".join(filter(None, (reference.get("containerName"), reference["resource"])))}'
        case _:
            origin = 'invalid valueFrom'
    return f'# {variable["name"]} from {origin}'
