--- # static.yaml
apiVersion: v1
kind: Pod
metadata: {name: static, namespace: shop}
spec: {containers: [{name: main, image: "app:1"}]}
