pods: [{image: works, run-for: 5}]
steps:
  - apply:
      apiVersion: batch/v1
      kind: CronJob
      metadata: {name: daily}
      spec:
        schedule: 30 0 * * *
        concurrencyPolicy: Forbid
        jobTemplate:
          spec:
            template:
              spec: {restartPolicy: Never, containers: [{name: main, image: works}]}
  - wait: 30m
  - patch: cronjob/daily
    with: {spec: {successfulJobsHistoryLimit: 0}}
