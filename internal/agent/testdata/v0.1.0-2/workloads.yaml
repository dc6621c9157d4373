--- # bad-ingress.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: bad-ingress, namespace: shop}
spec:
  selector: {matchLabels: {app: bad-ingress}}
  template:
    metadata: {labels: {app: bad-ingress}}
    spec: {containers: [{name: main, image: "app:1"}]}
---
apiVersion: v1
kind: Service
metadata: {name: bad-ingress, namespace: shop}
spec: {selector: {app: bad-ingress}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: bad-ingress, namespace: shop}
spec:
  ingressClassName: proxy
  rules: [{host: bad-ingress.example, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: bad-ingress, port: 80}}}]}}]
--- # hot-side.yaml
apiVersion: apps.kruise.io/v1alpha1
kind: SidecarSet
metadata: {name: hot-side}
spec: {selector: {matchLabels: {app: hot-side}}, containers: [{name: side, image: "side:2", upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: "empty:1"}}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: hot-side, namespace: shop}
spec:
  selector: {matchLabels: {app: hot-side}}
  template:
    metadata: {labels: {app: hot-side}}
    spec: {containers: [{name: main, image: "app:1"}]}
--- # ingress.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: ingress, namespace: shop}
spec:
  selector: {matchLabels: {app: ingress}}
  template:
    metadata: {labels: {app: ingress}}
    spec: {containers: [{name: main, image: "app:1"}]}
---
apiVersion: v1
kind: Service
metadata: {name: ingress, namespace: shop}
spec: {selector: {app: ingress}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: ingress, namespace: shop}
spec:
  ingressClassName: proxy
  rules: [{host: ingress.example, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: ingress, port: {number: 80}}}}]}}]
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: proxy}
spec: {controller: example.com/proxy}
--- # jobs.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: completed, namespace: shop}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:1"}]}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: running, namespace: shop}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:slow"}]}}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: nightly, namespace: shop}
spec:
  schedule: "5,10 0 * * *"
  timeZone: UTC
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:1"}]}}}}
--- # late.yaml
apiVersion: apps.kruise.io/v1alpha1
kind: SidecarSet
metadata: {name: late}
spec: {selector: {matchLabels: {sidecar: late}}, containers: [{name: side, image: "side:1"}]}
--- # mounts-edited.yaml
apiVersion: v1
kind: ConfigMap
metadata: {name: mounts-edited, namespace: shop}
data: {color: green}
---
apiVersion: v1
kind: Secret
metadata: {name: mounts-edited, namespace: shop}
stringData: {word: example}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: mounts-edited, namespace: shop}
spec:
  selector: {matchLabels: {app: mounts-edited}}
  template:
    metadata: {labels: {app: mounts-edited}, annotations: {nodelet.dev/restart-on-change: "true"}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: config, mountPath: /config}, {name: secret, mountPath: /secret}]
      volumes: [{name: config, configMap: {name: mounts-edited}}, {name: secret, secret: {secretName: mounts-edited}}]
--- # mounts.yaml
apiVersion: v1
kind: ConfigMap
metadata: {name: mounts, namespace: shop}
data: {color: blue}
---
apiVersion: v1
kind: Secret
metadata: {name: mounts, namespace: shop}
stringData: {word: example}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: mounts, namespace: shop}
spec:
  selector: {matchLabels: {app: mounts}}
  template:
    metadata: {labels: {app: mounts}, annotations: {nodelet.dev/restart-on-change: "true"}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: config, mountPath: /config}, {name: secret, mountPath: /secret}]
      volumes: [{name: config, configMap: {name: mounts}}, {name: secret, secret: {secretName: mounts}}]
--- # no-sidecar-restarted.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: no-sidecar-restarted, namespace: shop}
spec:
  selector: {matchLabels: {app: no-sidecar-restarted}}
  template:
    metadata: {labels: {app: no-sidecar-restarted, sidecar: late}}
    spec: {containers: [{name: main, image: "app:1"}]}
--- # no-sidecar.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: no-sidecar, namespace: shop}
spec:
  selector: {matchLabels: {app: no-sidecar}}
  template:
    metadata: {labels: {app: no-sidecar, sidecar: late}}
    spec: {containers: [{name: main, image: "app:1"}]}
--- # probed.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: probed, namespace: shop}
spec:
  selector: {matchLabels: {app: probed}}
  template:
    metadata: {labels: {app: probed}}
    spec:
      containers:
      - name: main
        image: "app:1"
        startupProbe: {exec: {command: ["true"]}}
        livenessProbe: {exec: {command: ["true"]}}
        lifecycle: {postStart: {exec: {command: [sleep, "2"]}}}
--- # restarted.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: restarted, namespace: shop}
spec:
  selector: {matchLabels: {app: restarted}}
  template:
    metadata: {labels: {app: restarted}}
    spec: {containers: [{name: main, image: "app:1"}]}
--- # source-ranges.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: source-ranges, namespace: shop}
spec:
  selector: {matchLabels: {app: source-ranges}}
  template:
    metadata: {labels: {app: source-ranges}}
    spec: {containers: [{name: main, image: "app:1"}]}
---
apiVersion: v1
kind: Service
metadata: {name: source-ranges, namespace: shop, annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: 10.0.0.0/8}}
spec: {type: LoadBalancer, selector: {app: source-ranges}, ports: [{port: 80}]}
--- # starting.yaml
apiVersion: v1
kind: Pod
metadata: {name: starting, namespace: shop}
spec: {containers: [{name: main, image: "app:1", startupProbe: {exec: {command: ["false"]}, periodSeconds: 60, failureThreshold: 120}}]}
--- # sys-admin.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: sys-admin, namespace: shop}
spec:
  selector: {matchLabels: {app: sys-admin}}
  template:
    metadata: {labels: {app: sys-admin}}
    spec:
      containers:
      - name: main
        image: "app:1"
        securityContext: {allowPrivilegeEscalation: false, capabilities: {add: [SYS_ADMIN]}}
--- # unused-volume.yaml
apiVersion: v1
kind: ConfigMap
metadata: {name: unused-volume, namespace: shop}
data: {color: blue}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: unused-volume, namespace: shop}
spec:
  selector: {matchLabels: {app: unused-volume}}
  template:
    metadata: {labels: {app: unused-volume}}
    spec:
      containers:
      - name: main
        image: "app:1"
      volumes: [{name: unused, configMap: {name: unused-volume}}]
