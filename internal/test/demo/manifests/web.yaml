# Three web servers, which a release updates one at a time.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  strategy: {rollingUpdate: {maxUnavailable: 1}}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: server
        image: demo.local/web:1
        readinessProbe: {httpGet: {port: 18080}, periodSeconds: 2, timeoutSeconds: 5}
