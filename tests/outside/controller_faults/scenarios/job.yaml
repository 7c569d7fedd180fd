pods:
  - {image: works, run-for: 5}
  - {image: fails, run-for: 5, exit-code: 1}
steps:
  - apply:
      apiVersion: batch/v1
      kind: Job
      metadata: {name: works}
      spec:
        template:
          spec: {restartPolicy: Never, containers: [{name: main, image: works}]}
    expect: {job/works: Complete}
  - apply:
      apiVersion: batch/v1
      kind: Job
      metadata: {name: fails}
      spec:
        backoffLimit: 1
        template:
          spec: {restartPolicy: Never, containers: [{name: main, image: fails}]}
    expect: {job/fails: Failed}
  - patch: job/works
    with: {spec: {ttlSecondsAfterFinished: 0}}
