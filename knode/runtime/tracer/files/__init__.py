"""The handlers of the calls for files.

- `opening` lets the thread make its call with the path of the machine.
- `status`, `naming`, `attributes` and `listing` make the call in the tracer, and give the thread the result.
- `readers` moves open descriptors from a file of the image to its copy.
- `rights` checks modes, `mounting` builds a container's view, and `procfs` is its /proc.

Most calls have an old form, and one that takes a directory first. So `at` is the position of the path's argument.
"""
