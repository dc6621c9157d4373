--- # exits-zero.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: exits-zero, namespace: shop}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:slow"}]}}}
--- # killed.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: killed, namespace: shop}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:slow", command: [sh, -c, "sleep 100000"]}]}}}
--- # stopping.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: stopping, namespace: shop}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, terminationGracePeriodSeconds: 300, containers: [{name: main, image: "task:slow", command: [sh, -c, "sleep 100000"]}]}}}
--- # web.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: "app:1"}]}
