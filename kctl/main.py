"""`kctl`: kubectl's verbs for machines without kubectl, and `kctl cluster` for a cluster on this one.

Start-up is lazy: naming a verb imports that verb's module and nothing else, so that `kctl version` stays under 0.2 s.
A verb is one file in `kctl/verbs/` with a `command`, and one line in VERBS.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.util import find_spec
from typing import Any

import click

from kclient.blocking.errors import CommandError, Failures, Refused, Unreachable
from kcore import KUBERNETES, __version__, imports, output
from kcore.meta.gvk import BadNameError
from kcore.terminal import Terminal
from kctl.terminal import adapt_to
from kctl.verbs.lib.flags import for_click
from kctl.verbs.lib.session import GLOBAL_OPTIONS, Flags
from kctl.verbs.lib.suggestions import Commands, with_advice

VERBS = {
    'agent': 'kctl.verbs.agent:command',
    'annotate': 'kctl.verbs.label:annotate',
    'api-resources': 'kctl.verbs.api_resources:command',
    'api-versions': 'kctl.verbs.api_resources:versions',
    'apply': 'kctl.verbs.apply:command',
    'backup': 'kctl.verbs.backup:backup',
    'caught-up': 'kctl.verbs.caught_up:command',
    'cluster': 'kctl.verbs.cluster:command',
    'cluster-info': 'kctl.verbs.cluster_info:command',
    'completion': 'kctl.verbs.completion:command',
    'cordon': 'kctl.verbs.cordon:cordon',
    'create': 'kctl.verbs.create:command',
    'dashboard': 'kctl.verbs.dashboard:command',
    'delete': 'kctl.verbs.delete:command',
    'describe': 'kctl.verbs.describe:command',
    'diff': 'kctl.verbs.history:diff',
    'envtest': 'kctl.verbs.envtest:command',
    'exec': 'kctl.verbs.exec:command',
    'expose': 'kctl.verbs.expose:command',
    'federation': 'kctl.verbs.federation:command',
    'get': 'kctl.verbs.get:command',
    'help': 'kctl.verbs.help:command',
    'history': 'kctl.verbs.history:history',
    'image': 'kctl.verbs.image:command',
    'kind': 'kctl.verbs.kind:command',
    'label': 'kctl.verbs.label:command',
    'logs': 'kctl.verbs.logs:command',
    'machines': 'kctl.verbs.machines:command',
    'patch': 'kctl.verbs.patch:command',
    'port-forward': 'kctl.verbs.port_forward:command',
    'restore': 'kctl.verbs.backup:restore',
    'rollout': 'kctl.verbs.rollout:command',
    'run': 'kctl.verbs.run:command',
    'scale': 'kctl.verbs.scale:command',
    'server': 'kctl.verbs.server:command',
    'shell': 'kctl.verbs.shell:command',
    'store': 'kctl.verbs.store:command',
    'token': 'kctl.verbs.token:command',
    'top': 'kctl.verbs.top:command',
    'uncordon': 'kctl.verbs.cordon:uncordon',
    'upgrade': 'kctl.verbs.machines:upgrade',
    'version': 'kctl.verbs.version:command',
    'volume': 'kctl.verbs.volume:command',
    'wait': 'kctl.verbs.wait:command',
    'why': 'kctl.verbs.why:command',
}
"""Verb → module:attribute."""
KUBECTLS = frozenset(
    (
        'attach', 'auth', 'autoscale', 'certificate', 'config', 'cp', 'debug', 'drain', 'edit', 'events',
        'explain', 'kustomize', 'options', 'plugin', 'proxy', 'replace', 'set', 'taint',
    )
)  # fmt: skip
"""Verbs that kubectl has and `kctl` has not."""
EPILOG = '`kctl help manual` lists the pages of the manual, and `kctl help first-cluster` is the one to begin with.'


class Verbs(Commands):
    """Imports a verb when it is asked for."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return super().parse_args(ctx, args if ctx.resilient_parsing else for_click(ctx, args, until_word=True))

    def list_commands(self, ctx: click.Context) -> list[str]:
        return [name for name, where in VERBS.items() if find_spec(where.partition(':')[0]) is not None]

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        module, _, attribute = VERBS.get(cmd_name, '').partition(':')
        if not module or find_spec(module) is None:
            return None
        with imports.quickly():
            command: click.Command = getattr(import_module(module), attribute)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args[0] in KUBECTLS:
            raise CommandError(f'`{args[0]}` is for kubectl, which takes the same kubeconfig; kctl has not got it')
        if isinstance(ctx.obj, Terminal):
            adapt_to(args)
        return super().resolve_command(ctx, args)


@click.group(cls=Verbs, context_settings={'help_option_names': ['-h', '--help']}, epilog=EPILOG)
@click.version_option(__version__, prog_name='kubeling', message=f'%(prog)s %(version)s (Kubernetes v{KUBERNETES})')
@GLOBAL_OPTIONS
@click.pass_context
def cli(ctx: click.Context, /, **flags: Any) -> None:
    """kctl controls a Kubeling cluster, or any other Kubernetes."""
    ctx.obj = Flags(**flags)


def main(args: Sequence[str] | None = None) -> int:
    """Run a command, and return the exit code. Errors are printed in one line on standard error.

    args:  the command line. Without it, this is the process's own program, and takes charge of the terminal.
    """
    if args is not None:
        return _run(list(args), None)
    terminal = Terminal()
    return terminal.exit_code(_run(sys.argv[1:], terminal))


def _run(words: list[str], terminal: Terminal | None) -> int:
    try:
        outcome = cli.main(args=words, prog_name='kctl', standalone_mode=False, obj=terminal)
    except click.exceptions.NoArgsIsHelpError as e:
        print(e.format_message())
        return 0
    except click.UsageError as e:
        name = e.ctx.command_path if e.ctx is not None else 'kctl'
        return _fail(f"error: {with_advice(e.format_message(), words)}\nSee '{name} --help' for usage.")
    except click.ClickException as e:
        return _fail(f'error: {e.format_message()}')
    except (CommandError, BadNameError) as e:
        return _fail(with_advice(f'error: {e}', words))
    except Refused as e:
        return _fail(e.text())
    except (Unreachable, Failures) as e:
        return _fail(with_advice(str(e), words))
    except (KeyboardInterrupt, click.Abort):
        return 130
    except output.Lost:
        return 0  # `Terminal.exit_code` reports it
    except Exception as e:
        # A fault of this program, or an answer that no server should give: never a traceback in a person's face.
        if os.environ.get('KCTL_TRACEBACK'):
            raise
        return _fail(f'error: unexpected {type(e).__name__}: {e} (KCTL_TRACEBACK=1 shows where)')
    return outcome if isinstance(outcome, int) else 0


def _fail(text: str) -> int:
    print(text.rstrip(), file=sys.stderr)
    return 1
