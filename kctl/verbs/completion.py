"""`kctl completion bash | zsh | fish`: the lines that make the shell complete verbs and options."""

from __future__ import annotations

import click
from click.shell_completion import get_completion_class

from kclient.blocking.errors import CommandError

FILES = {'bash': '~/.bashrc', 'zsh': '~/.zshrc', 'fish': '~/.config/fish/completions/kctl.fish'}


@click.command('completion')
@click.argument('shell', type=click.Choice([*FILES]))
@click.pass_context
def command(ctx: click.Context, shell: str) -> None:
    """Print the completion script of a shell: `source <(kctl completion bash)`."""
    made = get_completion_class(shell)
    if made is None:
        raise CommandError(f'there is no completion for {shell}')
    click.echo(made(ctx.find_root().command, {}, 'kctl', '_KCTL_COMPLETE').source())
