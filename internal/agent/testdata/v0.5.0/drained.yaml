--- # exits-one.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: exits-one, namespace: shop}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "app:1", command: [sh, -c, "trap 'exit 1' TERM; sleep 86400 & wait"]}]
--- # exits-zero.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: exits-zero, namespace: shop}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "app:1", command: [sh, -c, "trap 'exit 0' TERM; sleep 86400 & wait"]}]
--- # hooked.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: hooked, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: hooked}}
  template:
    metadata: {labels: {app: hooked}}
    spec:
      containers:
      - name: main
        image: "app:1"
---
apiVersion: batch/v1
kind: Job
metadata: {name: hooked-pre, namespace: shop, annotations: {helm.sh/hook: pre-install}}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "app:1", command: [sh, -c, "trap 'exit 0' TERM; sleep 86400 & wait"]}]
