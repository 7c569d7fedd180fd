"""`kctl completion bash | zsh | fish`: the lines that make the shell complete verbs, options, kinds and names."""

import click
from click.shell_completion import get_completion_class

from kclient.blocking.errors import CommandError


@click.command('completion')
@click.argument('shell', type=click.Choice(['bash', 'zsh', 'fish']))
@click.pass_context
def command(ctx: click.Context, shell: str) -> None:
    """Print the completion script of a shell: `source <(kctl completion bash)`."""
    made = get_completion_class(shell)
    if made is None:
        raise CommandError(f'there is no completion for {shell}')
    script = made(ctx.find_root().command, {}, 'kctl', '_KCTL_COMPLETE').source()
    # Where kctl offers nothing, bash offers files, as it does without the script.
    click.echo(script.replace('complete -o nosort', 'complete -o default -o nosort'))
