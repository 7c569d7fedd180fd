apiVersion: example.com/v1
kind: Database
metadata: {name: shop, namespace: default}
spec: {connections: 10}
