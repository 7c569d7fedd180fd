"""`kctl`: kubectl's verbs for machines without kubectl, and `kctl cluster` for a cluster on this one.

Start-up is lazy: naming a verb imports that verb's module and nothing else, so that `kctl version` stays under 0.2 s.
A verb is one file in `kctl/verbs/` with a `command`, and one line in SECTIONS.
"""

import gc
import os
import sys
from collections.abc import Iterable, Mapping, Sequence
from importlib import import_module
from typing import Any

from kcore import imports, interpreter

with interpreter.checked(), imports.quickly():
    import click

    from kclient.blocking.errors import CommandError, ObjectFailures, Unreachable, UnsupportedUsage, kubectl_text
    from kclient.errors import ApiError
    from kcore import KUBERNETES, __version__, escaping, output
    from kcore.meta.gvk import BadNameError
    from kcore.terminal import Terminal
    from kctl.terminal import adapt_to
    from kctl.verbs.lib import completing, kubectl_only
    from kctl.verbs.lib.flags import first_word, for_click
    from kctl.verbs.lib.session import COMMAND_LINE_KEY, GLOBAL_OPTIONS, GlobalFlags, for_completion
    from kctl.verbs.lib.suggestions import SuggestingGroup, with_advice
    from kctl.verbs.lib.summaries import HELP_WITHOUT_ARGUMENTS
    from kubeling.guard.addresses import outside

SECTIONS = {
    'Clusters on this machine': {
        'cluster': 'kctl.verbs.cluster:command',
        'kind': 'kctl.verbs.kind:command',
        'docker': 'kctl.verbs.docker:command',
        'envtest': 'kctl.verbs.envtest:command',
        'test-operator': 'kctl.verbs.operator_tests:command',
        'chaos': 'kctl.verbs.chaos:command',
        'image': 'kctl.verbs.image:command',
        'shell': 'kctl.verbs.shell:command',
        'dashboard': 'kctl.verbs.dashboard:command',
    },
    'Clusters of several machines': {
        'server': 'kctl.verbs.server:command',
        'agent': 'kctl.verbs.agent:command',
        'machines': 'kctl.verbs.machines:command',
        'token': 'kctl.verbs.token:command',
        'federation': 'kctl.verbs.federation:command',
    },
    'Data and upgrades': {
        'backup': 'kctl.verbs.backup:backup',
        'restore': 'kctl.verbs.backup:restore',
        'volume': 'kctl.verbs.volume:command',
        'store': 'kctl.verbs.store:command',
        'upgrade': 'kctl.verbs.machines:upgrade',
    },
    'Objects': {
        'get': 'kctl.verbs.get:command',
        'create': 'kctl.verbs.create:command',
        'apply': 'kctl.verbs.apply:command',
        'replace': 'kctl.verbs.replace:command',
        'edit': 'kctl.verbs.edit:command',
        'set': 'kctl.verbs.set:command',
        'patch': 'kctl.verbs.patch:command',
        'label': 'kctl.verbs.label:command',
        'annotate': 'kctl.verbs.label:annotate',
        'delete': 'kctl.verbs.delete:command',
        'wait': 'kctl.verbs.wait:command',
        'caught-up': 'kctl.verbs.caught_up:command',
        'explain': 'kctl.verbs.explain:command',
    },
    'Workloads and nodes': {
        'run': 'kctl.verbs.run:command',
        'expose': 'kctl.verbs.expose:command',
        'scale': 'kctl.verbs.scale:command',
        'rollout': 'kctl.verbs.rollout:command',
        'cordon': 'kctl.verbs.cordon:cordon',
        'uncordon': 'kctl.verbs.cordon:uncordon',
        'drain': 'kctl.verbs.drain:command',
        'taint': 'kctl.verbs.taint:command',
    },
    'Troubleshooting': {
        'describe': 'kctl.verbs.describe:command',
        'events': 'kctl.verbs.events:command',
        'why': 'kctl.verbs.why:command',
        'history': 'kctl.verbs.history:history',
        'diff': 'kctl.verbs.diff:command',
        'logs': 'kctl.verbs.logs:command',
        'exec': 'kctl.verbs.exec:command',
        'cp': 'kctl.verbs.cp:command',
        'url': 'kctl.verbs.url:command',
        'port-forward': 'kctl.verbs.port_forward:command',
        'proxy': 'kctl.verbs.proxy:command',
        'top': 'kctl.verbs.top:command',
    },
    'Other commands': {
        'config': 'kctl.verbs.config:command',
        'auth': 'kctl.verbs.auth:command',
        'help': 'kctl.verbs.help:command',
        'version': 'kctl.verbs.version:command',
        'cluster-info': 'kctl.verbs.cluster_info:command',
        'api-resources': 'kctl.verbs.api_resources:command',
        'api-versions': 'kctl.verbs.api_resources:versions',
        'options': 'kctl.verbs.options:command',
        'completion': 'kctl.verbs.completion:command',
    },
}
"""The sections of `kctl --help`. Each maps its verbs to the `module:attribute` of their commands."""
VERBS = {verb: place for verbs in SECTIONS.values() for verb, place in verbs.items()}
EPILOG = 'Begin with `kctl help first-cluster`. `kctl help manual` lists all pages.'


class Root(SuggestingGroup):
    """The group of all verbs. It imports a verb when it is asked for."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[COMMAND_LINE_KEY] = tuple(args)
        if ctx.resilient_parsing:
            ctx.meta[completing.OPEN_SESSION] = for_completion
            return super().parse_args(ctx, args)
        at = first_word(args)
        if at is not None and args[at] in (*kubectl_only.FLAGS, *kubectl_only.VERBS):  # any flag may precede these
            args = [args[at], *args[:at], *args[at + 1 :]]
        return super().parse_args(ctx, for_click(ctx, args, until_word=True))

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted(VERBS)

    def sections(self, ctx: click.Context) -> Mapping[str, Iterable[str]]:
        return SECTIONS

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        module, _, attribute = VERBS.get(cmd_name, '').partition(':')
        if not module:
            return None
        with imports.quickly():
            command: click.Command = getattr(import_module(module), attribute)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args[0] in kubectl_only.VERBS:
            raise UnsupportedUsage(f'`{args[0]}` is for kubectl')
        if isinstance(ctx.obj, Terminal):
            adapt_to(args)
        return super().resolve_command(ctx, args)


@click.group(cls=Root, context_settings={'help_option_names': ['-h', '--help']}, epilog=EPILOG)
@click.version_option(__version__, prog_name='kubeling', message=f'%(prog)s %(version)s (Kubernetes v{KUBERNETES})')
@GLOBAL_OPTIONS
@click.pass_context
def cli(ctx: click.Context, /, **flags: Any) -> None:
    """kctl controls a Kubeling cluster, or any other Kubernetes."""
    ctx.obj = GlobalFlags(**flags)


def main(args: Sequence[str] | None = None) -> int:
    """Run a command, and return the exit code. Errors are printed in one line on standard error.

    args:  the command line. Without it, this is the process's own program, and takes charge of the terminal.
    """
    if args is not None:
        return _run(list(args), None)
    outside.leave()
    terminal = Terminal()
    escaping.escape_output()
    code = _run(sys.argv[1:], terminal)
    gc.freeze()  # or the interpreter's end would collect all objects, one by one
    return terminal.exit_code(code)


def _run(words: list[str], terminal: Terminal | None) -> int:
    def fail(text: str, code: int = 0) -> int:
        print(text.rstrip(), file=sys.stderr)
        return code or _failure_code(words)

    try:
        outcome = cli.main(args=words, prog_name='kctl', standalone_mode=False, obj=terminal)
    except HELP_WITHOUT_ARGUMENTS as e:
        print(e.format_message())
        return 0
    except click.UsageError as e:
        name = e.ctx.command_path if e.ctx is not None else 'kctl'
        return fail(f"error: {with_advice(e.format_message(), words)}\nSee '{name} --help' for usage.")
    except click.ClickException as e:
        return fail(f'error: {e.format_message()}')
    except (CommandError, BadNameError) as e:
        return fail(with_advice(f'error: {e}', words))
    except UnsupportedUsage as e:
        return fail(with_advice(f'error: {e}. {UnsupportedUsage.ADVICE}', words), UnsupportedUsage.EXIT_CODE)
    except ApiError as e:
        return fail(kubectl_text(e))
    except (Unreachable, ObjectFailures) as e:
        return fail(with_advice(str(e), words))
    except KeyboardInterrupt, click.Abort:
        return 130
    except output.Lost:
        return 0  # `Terminal.exit_code` reports it
    except Exception as e:
        # A fault of this program, or an answer that no server should give: never a traceback in a person's face.
        if os.environ.get('KCTL_TRACEBACK'):
            raise
        lack = interpreter.complaint() if isinstance(e, ImportError) else ''
        return fail(lack or f'error: unexpected {type(e).__name__}: {e} (KCTL_TRACEBACK=1 shows where)')
    return outcome if isinstance(outcome, int) else 0


def _failure_code(words: list[str]) -> int:
    """The exit code of a failed command. For kubectl's `diff`, 1 means that there are differences."""
    at = first_word(words)
    is_diff = at is not None and words[at] == 'diff'
    return 2 if is_diff and not any(word.partition('=')[0] == '--from' for word in words) else 1
