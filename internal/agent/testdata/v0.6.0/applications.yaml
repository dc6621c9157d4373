--- # all-containers.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: all-containers, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: all-containers}}
  template:
    metadata: {labels: {app: all-containers}, annotations: {nodelet.dev/restart-on-change: "true"}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: tls, mountPath: /tls}]
      volumes: [{name: tls, secret: {secretName: all-containers}}]
---
apiVersion: v1
kind: Secret
metadata: {name: all-containers, namespace: shop}
stringData: {WORD: first}
--- # argo.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: argo, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: argo}}
  template:
    metadata: {labels: {app: argo}}
    spec:
      containers:
      - name: main
        image: "app:1"
---
apiVersion: batch/v1
kind: Job
metadata: {name: argo-sync-fail, namespace: shop, annotations: {argocd.argoproj.io/hook: SyncFail}}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {app: argo-sync-fail}}
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:1"}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: argo-skip, namespace: shop, annotations: {argocd.argoproj.io/hook: Skip}}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {app: argo-skip}}
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:1"}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: argo-skip-running, namespace: shop, annotations: {argocd.argoproj.io/hook: Skip}}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {app: argo-skip-running}}
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "app:1"}]
--- # balancer-address.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: balancer-address, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: balancer-address}}
  template:
    metadata: {labels: {app: balancer-address}}
    spec:
      containers:
      - name: main
        image: "server:1"
---
apiVersion: v1
kind: Service
metadata: {name: balancer-address, namespace: shop, annotations: {metallb.io/loadBalancerIPs: 203.0.113.7}}
spec: {type: LoadBalancer, selector: {app: balancer-address}, ports: [{port: 8016, targetPort: 80}]}
--- # balancer-internal.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: balancer-internal, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: balancer-internal}}
  template:
    metadata: {labels: {app: balancer-internal}}
    spec:
      containers:
      - name: main
        image: "server:1"
---
apiVersion: v1
kind: Service
metadata: {name: balancer-internal, namespace: shop, annotations: {service.beta.kubernetes.io/aws-load-balancer-scheme: internal}}
spec: {type: LoadBalancer, selector: {app: balancer-internal}, ports: [{port: 8017, targetPort: 80}]}
--- # balancer-pool.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: balancer-pool, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: balancer-pool}}
  template:
    metadata: {labels: {app: balancer-pool}}
    spec:
      containers:
      - name: main
        image: "server:1"
---
apiVersion: v1
kind: Service
metadata: {name: balancer-pool, namespace: shop, annotations: {metallb.io/address-pool: office}}
spec: {type: LoadBalancer, selector: {app: balancer-pool}, ports: [{port: 8013, targetPort: 80}]}
--- # chart.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: chart, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: chart}}
  template:
    metadata: {labels: {app: chart}}
    spec:
      containers:
      - name: main
        image: "app:1"
        envFrom: [{secretRef: {name: chart}}]
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: chart}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: chart, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Secret
metadata: {name: chart, namespace: shop, labels: {app.kubernetes.io/managed-by: Helm, helm.sh/chart: chart-2.0.0}}
stringData: {WORD: eeeeffffgggghhhh}
--- # claim-forgotten.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: claim-forgotten, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: claim-forgotten}}
  template:
    metadata: {labels: {app: claim-forgotten}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: claim-forgotten}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: claim-forgotten, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # custom.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: custom, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: custom}}
  template:
    metadata: {labels: {app: custom}}
    spec:
      containers:
      - name: main
        image: "app:1"
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: routes.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Route, plural: routes}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {basicAuth: {type: string}}}}}}
---
apiVersion: example.com/v1
kind: Route
metadata: {name: custom, namespace: shop}
spec: {basicAuht: users}
--- # dns.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: dns, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: dns}}
  template:
    metadata: {labels: {app: dns}}
    spec:
      containers:
      - name: main
        image: "app:1"
        ports: [{containerPort: 53, protocol: UDP}]
--- # existing.yaml
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: existing, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # hidden-volume.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: hidden-volume, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: hidden-volume}}
  template:
    metadata: {labels: {app: hidden-volume}}
    spec:
      containers:
      - name: main
        image: "db:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: hidden-volume}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: hidden-volume, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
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
        image: "app:2"
---
apiVersion: batch/v1
kind: Job
metadata: {name: hooked-pre, namespace: shop, annotations: {helm.sh/hook: "pre-install,pre-upgrade"}}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {app: hooked-pre}}
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:2"}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: hooked-post, namespace: shop, annotations: {helm.sh/hook: post-upgrade}}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {app: hooked-post}}
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:2"}]
--- # kustomization.yaml
namespace: store
resources: [custom.yaml]
--- # named-renewed.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: named-renewed, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: named-renewed}}
  template:
    metadata: {labels: {app: named-renewed}, annotations: {nodelet.dev/restart-on-change: main}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: tls, mountPath: /tls}]
      volumes: [{name: tls, secret: {secretName: named-renewed}}]
---
apiVersion: v1
kind: Secret
metadata: {name: named-renewed, namespace: shop}
stringData: {WORD: other}
--- # named.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: named, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: named}}
  template:
    metadata: {labels: {app: named}, annotations: {nodelet.dev/restart-on-change: main}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: tls, mountPath: /tls}]
      volumes: [{name: tls, secret: {secretName: named}}]
---
apiVersion: v1
kind: Secret
metadata: {name: named, namespace: shop}
stringData: {WORD: first}
--- # namespace.yaml
apiVersion: v1
kind: Namespace
metadata: {name: shop}
--- # one-pod-a.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: one-pod-a, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: one-pod-a}}
  template:
    metadata: {labels: {app: one-pod-a}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: shared}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared, namespace: shop}
spec: {accessModes: [ReadWriteOncePod], resources: {requests: {storage: 1Mi}}}
--- # one-pod-b.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: one-pod-b, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: one-pod-b}}
  template:
    metadata: {labels: {app: one-pod-b}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: shared}}]
--- # one-pod-replicas.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: one-pod-replicas, namespace: shop}
spec:
  strategy: {type: Recreate}
  replicas: 2
  selector: {matchLabels: {app: one-pod-replicas}}
  template:
    metadata: {labels: {app: one-pod-replicas}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: one-pod}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: one-pod, namespace: shop}
spec: {accessModes: [ReadWriteOncePod], resources: {requests: {storage: 1Mi}}}
--- # policy-ahead.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: policy-ahead, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: policy-ahead}}
  template:
    metadata: {labels: {app: policy-ahead}}
    spec:
      containers:
      - name: main
        image: "app:2"
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: policy-ahead, namespace: shop}
spec:
  podSelector: {matchLabels: {app: policy-ahead}}
  ingress: [{from: [{podSelector: {matchLabels: {app: custom}}}]}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: policy-ahead-pre, namespace: shop, annotations: {helm.sh/hook: pre-upgrade}}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {app: policy-ahead-pre}}
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:bad"}]
--- # policy-typo.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: policy-typo, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: policy-typo}}
  template:
    metadata: {labels: {app: policy-typo}}
    spec:
      containers:
      - name: main
        image: "app:1"
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: policy-typo, namespace: shop}
spec:
  podSelector: {matchLabels: {app: policy-typo}}
  ingress: [{from: [{podSelector: {matchLabels: {app: dsn}}}]}]
--- # restarted.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: restarted, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: restarted}}
  template:
    metadata: {labels: {app: restarted}}
    spec:
      initContainers: [{name: migrate, image: "task:1"}]
      containers:
      - name: main
        image: "app:1"
--- # side-job.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: side-job, namespace: shop}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {app: side-job}}
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:1"}]
---
apiVersion: apps.kruise.io/v1alpha1
kind: SidecarSet
metadata: {name: side-job}
spec:
  selector: {matchLabels: {app: side-job}}
  containers: [{name: side, image: "side:1"}]
--- # side-waiting.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: side-waiting, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: side-waiting}}
  template:
    metadata: {labels: {app: side-waiting}}
    spec:
      containers:
      - name: main
        image: "app:1"
---
apiVersion: apps.kruise.io/v1alpha1
kind: SidecarSet
metadata: {name: side-waiting}
spec:
  selector: {matchLabels: {app: side-waiting}}
  containers: [{name: side, image: "side:2", env: [{name: LEVEL, value: warn}]}]
