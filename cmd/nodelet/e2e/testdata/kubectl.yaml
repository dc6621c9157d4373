# One object of every kind that the read-only API serves.
apiVersion: apps/v1
kind: Deployment
metadata: {name: site, labels: {app: site}}
spec:
  replicas: 2
  selector: {matchLabels: {app: site}}
  template:
    metadata: {labels: {app: site}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: server
        image: nodelet.local/busybox:1
        command:
        - sh
        - -c
        - |
          mkdir /www; echo 'up 1' > /www/metrics; httpd -p 8080 -h /www
          echo "started $(hostname)"; while read -r line; do echo "read $line"; done
        stdin: true
        ports: [{name: http, containerPort: 8080}]
        readinessProbe: {httpGet: {path: /metrics, port: http}, periodSeconds: 1}
---
apiVersion: v1
kind: Service
metadata: {name: site}
spec: {selector: {app: site}, ports: [{name: web, port: 80, targetPort: http}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: db, image: "nodelet.local/busybox:1", command: [sleep, infinity], volumeMounts: [{name: data, mountPath: /data}]}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent, namespace: ops}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: agent, image: "nodelet.local/busybox:1", command: [sleep, infinity]}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: fill}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: fill, image: "nodelet.local/busybox:1", command: [echo, filled]}]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: backup}
spec:
  schedule: "0 3 * * *"
  suspend: true
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: backup, image: "nodelet.local/busybox:1", command: ["true"]}]
---
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata: {name: monitor}
spec:
  selector: {matchLabels: {app: db}}
  containers: [{name: monitor, image: "nodelet.local/busybox:1", command: [sleep, infinity]}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {colour: blue}
---
apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {password: swordfish}
