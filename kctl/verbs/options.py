"""`kctl options`: the list of kubectl's global flags."""

import click

from kctl.verbs.lib import overrides


@click.command('options')
@click.pass_context
def command(ctx: click.Context) -> None:
    """List the global flags that kubectl's verbs take, such as --server and --request-timeout."""
    root = ctx.find_root()
    options = (option for option in root.command.params if option.expose_value)
    rows = [record for option in options if (record := option.get_help_record(root))]
    short = {name: f'{letter}, ' for letter, name in overrides.SHORT.items()}
    for name, flag in overrides.FLAGS.items():
        rows.append((f'{short.get(name, "")}--{name}{"" if flag.is_switch else " TEXT"}', flag.help))
    formatter = ctx.make_formatter()
    formatter.write_dl(rows)
    click.echo(formatter.getvalue(), nl=False)
