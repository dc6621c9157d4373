# The objects that a Helm chart of Traefik installs.
apiVersion: v1
kind: ServiceAccount
metadata: {name: traefik, namespace: traefik}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: traefik}
rules:
- {apiGroups: [""], resources: [configmaps, namespaces, nodes, pods, secrets, services], verbs: [get, list, watch]}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}
- {apiGroups: [networking.k8s.io], resources: [ingressclasses, ingresses], verbs: [get, list, watch]}
- {apiGroups: [traefik.io], resources: ["*"], verbs: [get, list, watch]}
- {apiGroups: [networking.k8s.io], resources: [ingresses/status], verbs: [update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: traefik}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: traefik}
subjects: [{kind: ServiceAccount, name: traefik, namespace: traefik}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: traefik, namespace: traefik}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: traefik}}
  template:
    metadata: {labels: {app.kubernetes.io/name: traefik}}
    spec:
      serviceAccountName: traefik
      automountServiceAccountToken: true
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532}
      containers:
      - name: traefik
        image: nodelet.local/traefik:1
        securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        command: [traefik]
        args:
        - --global.checkNewVersion=false
        - --global.sendAnonymousUsage=false
        - --entryPoints.traefik.address=:8080
        - --entryPoints.web.address=:8000
        - --entryPoints.websecure.address=:8443
        - --entryPoints.websecure.http.tls=true
        - --ping
        - --providers.kubernetescrd
        - --providers.kubernetesingress
        - --providers.kubernetesingress.ingressendpoint.publishedservice=traefik/traefik
        ports: [{name: web, containerPort: 8000}, {name: websecure, containerPort: 8443}]
        readinessProbe: {httpGet: {path: /ping, port: 8080}, periodSeconds: 1, timeoutSeconds: 10}
---
apiVersion: v1
kind: Service
metadata: {name: traefik, namespace: traefik}
spec:
  type: LoadBalancer
  selector: {app.kubernetes.io/name: traefik}
  ports: [{name: web, port: 80, targetPort: web}, {name: websecure, port: 443, targetPort: websecure}]
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: traefik, annotations: {ingressclass.kubernetes.io/is-default-class: "true"}}
spec: {controller: traefik.io/ingress-controller}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ingressroutes.traefik.io}
spec: {group: traefik.io, scope: Namespaced, names: {kind: IngressRoute, plural: ingressroutes},
  versions: [{name: v1alpha1, served: true, storage: true}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ingressroutetcps.traefik.io}
spec: {group: traefik.io, scope: Namespaced, names: {kind: IngressRouteTCP, plural: ingressroutetcps},
  versions: [{name: v1alpha1, served: true, storage: true}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ingressrouteudps.traefik.io}
spec: {group: traefik.io, scope: Namespaced, names: {kind: IngressRouteUDP, plural: ingressrouteudps},
  versions: [{name: v1alpha1, served: true, storage: true}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: middlewares.traefik.io}
spec: {group: traefik.io, scope: Namespaced, names: {kind: Middleware, plural: middlewares},
  versions: [{name: v1alpha1, served: true, storage: true}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: middlewaretcps.traefik.io}
spec: {group: traefik.io, scope: Namespaced, names: {kind: MiddlewareTCP, plural: middlewaretcps},
  versions: [{name: v1alpha1, served: true, storage: true}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: serverstransports.traefik.io}
spec: {group: traefik.io, scope: Namespaced, names: {kind: ServersTransport, plural: serverstransports},
  versions: [{name: v1alpha1, served: true, storage: true}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: serverstransporttcps.traefik.io}
spec: {group: traefik.io, scope: Namespaced, names: {kind: ServersTransportTCP, plural: serverstransporttcps},
  versions: [{name: v1alpha1, served: true, storage: true}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: tlsoptions.traefik.io}
spec: {group: traefik.io, scope: Namespaced, names: {kind: TLSOption, plural: tlsoptions},
  versions: [{name: v1alpha1, served: true, storage: true}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: tlsstores.traefik.io}
spec: {group: traefik.io, scope: Namespaced, names: {kind: TLSStore, plural: tlsstores},
  versions: [{name: v1alpha1, served: true, storage: true}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: traefikservices.traefik.io}
spec: {group: traefik.io, scope: Namespaced, names: {kind: TraefikService, plural: traefikservices},
  versions: [{name: v1alpha1, served: true, storage: true}]}
