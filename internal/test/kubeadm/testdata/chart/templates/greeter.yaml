apiVersion: v1
kind: ConfigMap
metadata: {name: greeter}
data:
  index.html: {{ .Values.greeting | quote }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: greeter}
spec:
  replicas: 2
  selector:
    matchLabels: {app: greeter}
  template:
    metadata:
      labels: {app: greeter}
      annotations:
        checksum/greeting: {{ .Values.greeting | sha256sum }}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: httpd
          image: nodelet.local/busybox:1
          command: [httpd, -f, -p, "8080", -h, /www]
          readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 10}
          volumeMounts: [{name: www, mountPath: /www}]
      volumes: [{name: www, configMap: {name: greeter}}]
---
apiVersion: v1
kind: Service
metadata: {name: greeter}
spec:
  selector: {app: greeter}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: batch/v1
kind: Job
metadata:
  name: greeter-migrate
  annotations: {helm.sh/hook: pre-upgrade}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: migrate, image: "nodelet.local/busybox:1", command: ["true"]}]
