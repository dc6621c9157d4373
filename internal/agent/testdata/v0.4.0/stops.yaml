--- # stopped.yaml
apiVersion: v1
kind: Pod
metadata: {name: stopped, namespace: shop}
spec:
  terminationGracePeriodSeconds: 90
  containers:
  - name: main
    image: "app:1"
    command: [sleep, "86400"]
