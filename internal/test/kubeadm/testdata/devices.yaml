# Three replicas for two devices.
apiVersion: apps/v1
kind: Deployment
metadata: {name: devices}
spec:
  replicas: 3
  selector: {matchLabels: {app: devices}}
  template:
    metadata: {labels: {app: devices}}
    spec:
      nodeSelector: {kubernetes.io/hostname: worker}
      terminationGracePeriodSeconds: 1
      containers:
        - name: user
          image: nodelet.local/busybox:1
          command: [sleep, "3600"]
          resources: {limits: {example.com/resource: 1}}
