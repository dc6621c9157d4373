# An application with its database as a sidecar, so that both go back together. See nodelet help databases.
apiVersion: v1
kind: Secret
metadata: {name: wiki}
stringData: {password: change-me}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: wiki
  annotations: {nodelet.dev/rollback-volume: data}
spec:
  selector: {matchLabels: {app: wiki}}
  template:
    metadata: {labels: {app: wiki}}
    spec:
      initContainers:
      - name: postgres
        image: postgres:17
        restartPolicy: Always # a sidecar: it starts before the application, and stops after it
        env:
        - {name: POSTGRES_DB, value: wiki}
        - {name: POSTGRES_PASSWORD, valueFrom: {secretKeyRef: {name: wiki, key: password}}}
        startupProbe: {exec: {command: [pg_isready, -h, 127.0.0.1, -U, postgres]}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 150}
        volumeMounts: [{name: data, subPath: postgres, mountPath: /var/lib/postgresql/data}]
      - name: migrate
        image: postgres:17
        command: [sh, -ec, 'psql -h 127.0.0.1 -U postgres wiki -c "create table if not exists pages (title text)"']
        volumeMounts: [{name: data, subPath: uploads, mountPath: /uploads}]
      containers:
      - name: server
        image: nginx:1.27
        readinessProbe: {httpGet: {port: 80}, periodSeconds: 2}
        volumeMounts: [{name: data, subPath: uploads, mountPath: /uploads}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
