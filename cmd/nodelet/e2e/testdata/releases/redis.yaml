# One Redis with a claim. The test replaces TAG.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: redis
  selector: {matchLabels: {app: redis}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
      - name: redis
        image: nodelet.local/redis:TAG
        command: [sh, -c, "exec redis-server --dir /data --appendonly yes --appendfsync always --protected-mode no"]
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: [redis-cli, -e, dbsize]}, periodSeconds: 1, timeoutSeconds: 30}
---
apiVersion: v1
kind: Service
metadata: {name: redis}
spec: {clusterIP: 10.96.0.81, selector: {app: redis}, ports: [{port: 6379}]}
