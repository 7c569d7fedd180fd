# The shape of the tutorial "WordPress and MySQL with Persistent Volumes" on kubernetes.io.
apiVersion: v1
kind: Secret
metadata: {name: mysql-pass}
stringData: {password: tutorial}
---
apiVersion: v1
kind: Service
metadata: {name: mysql}
spec: {clusterIP: None, ports: [{port: 3306}], selector: {app: mysql}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: mysql}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: mysql}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: mysql}}
  template:
    metadata: {labels: {app: mysql}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: mysql}}]
      containers:
        - name: mysql
          image: mysql:8.0
          volumeMounts: [{name: data, mountPath: /var/lib/mysql}]
          env:
            - {name: MYSQL_ROOT_PASSWORD, valueFrom: {secretKeyRef: {name: mysql-pass, key: password}}}
            - {name: MYSQL_DATABASE, value: wordpress}
            - {name: MYSQL_USER, value: wordpress}
            - {name: MYSQL_PASSWORD, valueFrom: {secretKeyRef: {name: mysql-pass, key: password}}}
---
apiVersion: v1
kind: Service
metadata: {name: wordpress}
spec: {type: LoadBalancer, ports: [{port: 80}], selector: {app: wordpress}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: wordpress}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: wordpress}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: wordpress}}
  template:
    metadata: {labels: {app: wordpress}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: wordpress}}]
      containers:
        - name: wordpress
          image: wordpress:6.2.1-apache
          volumeMounts: [{name: data, mountPath: /var/www/html}]
          env:
            - {name: WORDPRESS_DB_HOST, value: mysql}
            - {name: WORDPRESS_DB_USER, value: wordpress}
            - {name: WORDPRESS_DB_PASSWORD, valueFrom: {secretKeyRef: {name: mysql-pass, key: password}}}
