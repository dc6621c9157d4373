--- # annotated.yaml
apiVersion: v1
kind: Pod
metadata: {name: annotated, namespace: shop, annotations: {example.com/checksum: first}}
spec:
  containers:
  - name: main
    image: "app:1"
  hostNetwork: true
--- # annotation-edited.yaml
apiVersion: v1
kind: Pod
metadata: {name: annotation-edited, namespace: shop, annotations: {example.com/checksum: second}}
spec:
  containers:
  - name: main
    image: "app:1"
  hostNetwork: true
--- # plain.yaml
apiVersion: v1
kind: Pod
metadata: {name: plain, namespace: shop}
spec:
  containers:
  - name: main
    image: "app:1"
