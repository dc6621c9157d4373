--- # down.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: down, namespace: shop}
spec:
  selector: {matchLabels: {app: down}}
  template:
    metadata: {labels: {app: down}}
    spec:
      containers:
      - name: main
        image: "app:1"
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
--- # failed.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: failed, namespace: shop}
spec:
  selector: {matchLabels: {app: failed}}
  template:
    metadata: {labels: {app: failed}}
    spec: {containers: [{name: main, image: "app:bad"}]}
--- # fixed.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: fixed, namespace: shop}
spec:
  selector: {matchLabels: {app: fixed}}
  template:
    metadata: {labels: {app: fixed}}
    spec: {containers: [{name: main, image: "app:2"}]}
--- # job.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: job, namespace: shop}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:bad"}]}}}
