# How a container's program is found and started, and at which stage a mistake shows.
a program that does not exist: {command: [/app/missing]}
a name that is not on the PATH: {command: [script]}
a whole command line as one word: {command: [echo hello]}
an empty word as the program: {command: ['']}
a file that is not executable: {command: [/app/config]}
a directory as the program: {command: [/app]}
a script without a first line: {command: [/app/no-shebang]}
a script with the line ends of Windows: {command: [/app/crlf]}
a script whose interpreter is missing: {command: [/app/needs-bash]}
an empty file as the program: {command: [/app/empty]}
a program that only root may run: {command: [/app/only-root], securityContext: {runAsUser: 1000}}
a program that only root may run, without capabilities:
  command: [/app/only-root]
  securityContext: {runAsUser: 1000, capabilities: {drop: [ALL]}}
a binary that only root may run:
  init: {copy: {run: cp /bin/busybox /m/id; chmod 744 /m/id, mounts: {/m: {emptyDir: {}}}}}
  mounts: {/m: {emptyDir: {}}}
  securityContext: {runAsUser: 1000}
  inside: [/m/id -u]
  steps: [until: ready, exec: [/m/id, -u]]
root without capabilities and a user's program:
  init: {copy: {run: cp /bin/busybox /m/id; chmod 700 /m/id; chown 1000 /m/id, mounts: {/m: {emptyDir: {}}}}}
  mounts: {/m: {emptyDir: {}}}
  securityContext: {capabilities: {drop: [ALL]}}
  command: [/m/id, -u]
no command in the pod or the image: {args: []}
arguments without an entry point: {args: [echo, hello]}
flags without an entry point: {args: [--verbose]}
the image's command is not expanded: {image: 'entrypoint:1', args: [], env: [{name: A, value: pod}]}
arguments replace the image's command: {image: 'entrypoint:1', args: [mine]}
a command drops the image's arguments: {image: 'entrypoint:1', command: [echo]}
a program on the image's PATH: {image: 'configured:1', command: [script, found]}
the pod's PATH hides the program: {command: [echo, hello], env: [{name: PATH, value: /app}]}
a PATH that tries to extend the image's: {command: [echo, hello], env: [{name: PATH, value: '/app:$(PATH)'}]}
a PATH with the current directory: {command: [script], workingDir: /app, env: [{name: PATH, value: '.:/bin'}]}
a relative program: {command: [./script], workingDir: /app}
references in arguments:
  command: [echo, $(A), $$(A), $(MISSING), $A, '${A}', $(A, $$$(A), $(HOSTNAME)]
  env: [{name: A, value: one}]
a working directory that does not exist: {workingDir: /new/deep, inside: [pwd, stat -c '%a %u %g' . ..]}
a new working directory belongs to root:
  workingDir: /new
  securityContext: {runAsUser: 1000}
  inside: [touch file]
a new working directory in a read-only root:
  workingDir: /new
  securityContext: {readOnlyRootFilesystem: true}
  inside: [pwd]
a relative working directory: {workingDir: app}
a file as the working directory: {workingDir: /app/config, simulated: false}
a working directory that the user may not enter: {workingDir: /root, securityContext: {runAsUser: 1000}, inside: [ls]}
a new working directory in a ConfigMap: {workingDir: /m/new, mounts: {/m: {configMap: {name: settings}}}}
a script of a ConfigMap without a mode: {command: [/m/run.sh], mounts: {/m: {configMap: {name: settings}}}}
a script of a ConfigMap with a mode: {command: [/m/run.sh], mounts: {/m: {configMap: {name: settings, defaultMode: 0755}}}}
a volume hides the program: {command: [/app/script], mounts: {/app: {emptyDir: {}}}}
a shell without input ends at once: {command: [sh]}
an exit code past 255: {run: exit 300}
