"""Advice for the messages with which a node refuses to pull, mount or start something."""

import re

Remedies = tuple[tuple[str, str], ...]
"""Regular expressions and their advice, which may use the groups. The first match counts."""
MESSAGE_CHARS_MAX = 4096
FALLBACK = 'Correct what the message names. The node retries by itself.'

_LOAD = 'For an image of your own, use `kctl image build -t IMAGE .`, or `kctl image load` with its name or archive.'
PULLS: Remedies = (
    (r'Pod Security level', 'Do what the message says. The node retries by itself.'),
    (r'no such file on this node', 'Correct the path of the program. It has to exist on the machine of the node.'),
    (r'asks no registry|runs no images', f'This node cannot pull. {_LOAD}'),
    (r'no match for platform', "The image was not built for the node's processor. Use a tag for that platform."),
    (r'no space left', "Free disk space on the node's machine."),
    (r': 429 |toomanyrequests', 'The registry limits pulls. Wait, or add imagePullSecrets with an account.'),
    (
        r'pull access denied|: 403 |unauthorized|denied:',
        'Check the name of the image. If it is private, add imagePullSecrets with valid credentials. ' + _LOAD,
    ),
    (
        r'failed to do request.*(?i:certificate|ssl|tls)',
        'The TLS connection to the registry failed. `kctl help images` shows how to trust its CA or allow plain HTTP.',
    ),
    (
        r'failed to do request|was interrupted',
        f"The node cannot reach the registry. Check its host name and the machine's network. {_LOAD}",
    ),
    (r'not found|manifest unknown', f'The registry lacks this name or tag. Check both for typing errors. {_LOAD}'),
    (r'', f'Check the name and the tag of the image. For a private registry, add imagePullSecrets. {_LOAD}'),
)

EXECS: Remedies = (
    (
        r'exec format error',
        "The file is a script without a #! line, or it was built for another processor than the node's.",
    ),
    (
        r'exec \S+: no such file',
        'The file exists, but its interpreter or loader does not. Check its #! line, also for Windows line ends.',
    ),
)
"""The remedies for the line that a container logs if its program was found, but could not be executed."""

STARTS: Remedies = (
    (r'runs no programs of the machine\. (.+)', '{0}.'),
    (r'\(terminationMessagePath\)', 'Choose a terminationMessagePath outside the volumes, or leave it out.'),
    (r'memory limit too low', 'Raise resources.limits.memory. Check its unit: `Mi` is mebibytes, `m` is millibytes.'),
    (
        r'error mounting volumes: .*(?:not a directory|is a (?:file|directory))',
        'A file and a directory cannot cover each other. To mount one key as a file, set subPath to that key. '
        'To add a file to a ConfigMap or Secret, combine both sources in one projected volume.',
    ),
    (
        r"couldn't parse env file|not found in file",
        "An init container has to write that file, with lines like NAME='value'. The quotes are required.",
    ),
    (r'error mounting volumes: subPath|(?i:subPath) ', 'Correct the subPath of that entry in volumeMounts.'),
    (
        r'error mounting volumes: .*read-only file system',
        'The mount point cannot be created inside a read-only volume. Choose a mountPath outside that volume, '
        'or combine both sources in one projected volume.',
    ),
    (
        r'error mounting volumes: .*move_mount: no such file',
        "The volume's file or directory was removed. If it is the source of a --mount, create it again on the machine: "
        "the container's next start gets it.",
    ),
    (r"volumes: the node's /\w+ has been moved", 'A pod has changed the node. Run `kctl cluster restart`.'),
    (r'error mounting volumes', 'Correct the entry in volumeMounts with the path that the message names.'),
    (
        r'exec: "[^" ]+ [^"]*": (?:executable file not found|stat )',
        'The command contains a space. Write each word as its own item, or use [sh, -c, "..."].',
    ),
    (r'exec: "-', 'The command begins with an option. command replaces the entry point, so put options into args.'),
    (r'runs a stand-in', 'Check the command. If the image has that file, get the image with `kctl image pull`.'),
    (r'exec: .*(?:not found|no such file)', 'The image has no such program. Correct the command.'),
    (
        r'exec.*(?:permission denied|is a directory)',
        'The command is not an executable file. For a script from a ConfigMap, set defaultMode: 0755 on the volume.',
    ),
    (
        r'chdir to cwd|Cwd must be|\(workingDir\)',
        "Set workingDir to the absolute path of a directory that exists and that the container's user may enter.",
    ),
    (r'runAsNonRoot|non-root policy', 'Set securityContext.runAsUser to a number other than 0, or drop runAsNonRoot.'),
    (
        r"couldn't find key (\S+) in (\w+) (\S+)",
        'Add the key {0} to the {1} {2}, correct the key in the pod, or mark the reference as optional.',
    ),
    (r'', FALLBACK),
)  # fmt: skip

SETUPS: Remedies = (
    (
        r'pod sandbox: (sethostname|clone|unshare|setns|mount): (?:Operation not permitted|Permission denied)',
        "The node's machine refuses the system call {0}. `kctl cluster restart --sandbox auto` traces pods instead.",
    ),
    (r'non-existent \w+ key: (\S+)', "Add the key {0} to the ConfigMap or Secret, or correct the volume's items."),
    (r'Multi-Attach', 'The volume can be attached to one node only. Stop the pod that uses it on the other node.'),
    (r'is not supported|are supported', 'Use emptyDir, a ConfigMap, a Secret, or a claim of the built-in class.'),
    (r'', FALLBACK),
)

ENDINGS: Remedies = (
    (r'^DeadlineExceeded', 'Raise spec.activeDeadlineSeconds, or make the program finish sooner.'),
    (r'^OutOf(.+)', 'The node had too little {0} left. Remove spec.nodeName, so that the scheduler chooses a node.'),
    (r'^NodeAffinity', "Make the nodeSelector and the nodeAffinity fit the node's labels, or remove spec.nodeName."),
    (r'^NodePorts', 'Another pod of the node has the same hostPort. Choose another port, or use a Service.'),
    (r'^SysctlForbidden', 'Remove that entry from securityContext.sysctls.'),
)
"""The remedies for the reasons with which a node ends a pod."""


def advice_for(remedies: Remedies, message: str | None) -> str:
    """The advice of the first remedy that matches the message; empty if none does."""
    for pattern, advice in remedies:
        match = re.search(pattern, (message or '')[:MESSAGE_CHARS_MAX])
        if match:
            return advice.format(*match.groups())
    return ''
