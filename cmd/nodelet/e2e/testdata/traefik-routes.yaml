# The test adds the Ingress of the guide on ingress.
apiVersion: traefik.io/v1alpha1
kind: IngressRoute
metadata: {name: web}
spec:
  entryPoints: [web]
  routes: [{kind: Rule, match: Host(`route.test`), services: [{name: web, port: 80}]}]
---
apiVersion: traefik.io/v1alpha1
kind: IngressRoute
metadata: {name: websecure}
spec:
  entryPoints: [websecure]
  routes: [{kind: Rule, match: Host(`route.test`), services: [{name: web, port: 80}]}]
  tls: {secretName: web-tls}
---
# The test appends the data.
apiVersion: v1
kind: Secret
metadata: {name: web-tls}
type: kubernetes.io/tls
