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
metadata: {name: argo-pre-delete, namespace: shop, annotations: {argocd.argoproj.io/hook: PreDelete}}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:1"}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: argo-post-delete, namespace: shop, annotations: {argocd.argoproj.io/hook: PostDelete}}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "app:1"}]
--- # balancer-class.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: balancer-class, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: balancer-class}}
  template:
    metadata: {labels: {app: balancer-class}}
    spec:
      containers:
      - name: main
        image: "server:1"
---
apiVersion: v1
kind: Service
metadata: {name: balancer-class, namespace: shop}
spec:
  type: LoadBalancer
  loadBalancerClass: example.com/vpn
  selector: {app: balancer-class}
  ports: [{port: 8411, targetPort: 80}]
--- # balancer-ip.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: balancer-ip, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: balancer-ip}}
  template:
    metadata: {labels: {app: balancer-ip}}
    spec:
      containers:
      - name: main
        image: "server:1"
---
apiVersion: v1
kind: Service
metadata: {name: balancer-ip, namespace: shop}
spec:
  type: LoadBalancer
  loadBalancerIP: 203.0.113.7
  selector: {app: balancer-ip}
  ports: [{port: 8410, targetPort: 80}]
--- # chart.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: chart, namespace: shop, labels: {app.kubernetes.io/managed-by: Helm, helm.sh/chart: chart-2.0.0}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: chart}}
  template:
    metadata: {labels: {app: chart}}
    spec:
      containers:
      - name: main
        image: "app:2"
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
stringData: {WORD: other}
--- # claim-dropped.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: claim-dropped, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: claim-dropped}}
  template:
    metadata: {labels: {app: claim-dropped}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, emptyDir: {}}]
--- # claim-renamed.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: claim-renamed, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: claim-renamed}}
  template:
    metadata: {labels: {app: claim-renamed}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: claim-renamed-data}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: claim-renamed-data, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # every.yaml
apiVersion: batch/v1
kind: CronJob
metadata: {name: every, namespace: shop}
spec:
  schedule: "@every 1h"
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:1"}]}}}}
--- # image-volume.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: image-volume, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: image-volume}}
  template:
    metadata: {labels: {app: image-volume}}
    spec:
      containers:
      - name: main
        image: "postgres:17"
        volumeMounts: [{name: data, mountPath: /var/lib/postgresql}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: image-volume}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: image-volume, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # job-repeated.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: job-repeated, namespace: shop}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "app:1", command: [sh, -c, "trap 'exit 0' TERM; sleep 86400 & wait"]}]
--- # job-running.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: job-running, namespace: shop}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "app:1", command: [sh, -c, "trap 'exit 0' TERM; sleep 86400 & wait"]}]
--- # mount-option.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: mount-option, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: mount-option}}
  template:
    metadata: {labels: {app: mount-option}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: "/data:Z"}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: mount-option}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: mount-option, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # no-hook.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: no-hook, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: no-hook}}
  template:
    metadata: {labels: {app: no-hook}}
    spec:
      containers:
      - name: main
        image: "app:1"
---
apiVersion: batch/v1
kind: Job
metadata: {name: no-hook-pre, namespace: shop, annotations: {helm.sh/hook: pre-install}}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:1", workDir: /data}]
--- # no-secret.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: no-secret, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: no-secret}}
  template:
    metadata: {labels: {app: no-secret}}
    spec:
      containers:
      - name: main
        image: "app:1"
        envFrom: [{secretRef: {name: no-secret, optional: true}}]
---
apiVersion: v1
kind: Secret
metadata: {name: no-secret, namespace: shop}
data: {WORD: not base64}
--- # no-tag-update.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: no-tag-update, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: no-tag-update}}
  template:
    metadata: {labels: {app: no-tag-update}}
    spec:
      containers:
      - name: main
        image: "app:"
--- # no-tag.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: no-tag, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: no-tag}}
  template:
    metadata: {labels: {app: no-tag}}
    spec:
      containers:
      - name: main
        image: "app:"
--- # one-pod-replicas.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: one-pod-replicas, namespace: shop}
spec:
  replicas: 2
  strategy: {type: Recreate}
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
--- # one-pod-workloads.yaml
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
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared, namespace: shop}
spec: {accessModes: [ReadWriteOncePod], resources: {requests: {storage: 1Mi}}}
--- # policy-invalid.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: policy-invalid, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: policy-invalid}}
  template:
    metadata: {labels: {app: policy-invalid}}
    spec:
      containers:
      - name: main
        image: "server:1"
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: policy-invalid, namespace: shop}
spec:
  podSelector: {matchLabels: {app: policy-invalid}}
  ingress: [{from: [{ipBlock: {cidr: 192.0.2.0/33}}]}]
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
        image: "server:1"
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: policy-typo, namespace: shop}
spec:
  podSelector: {matchLabels: {app: policy-typo}}
  policyType: [Ingress]
--- # policy.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: policy, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: policy}}
  template:
    metadata: {labels: {app: policy}}
    spec:
      containers:
      - name: main
        image: "server:1"
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: policy, namespace: shop}
spec:
  podSelector: {matchLabels: {app: policy}}
  ingress: [{from: [{podSelector: {matchLabels: {app: chart}}}], ports: [{port: 80}]}]
--- # read-only.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: read-only, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: read-only}}
  template:
    metadata: {labels: {app: read-only}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: read-only}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: read-only, namespace: shop}
spec: {accessModes: [ReadOnlyMany], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: read-only}
spec:
  capacity: {storage: 1Mi}
  accessModes: [ReadOnlyMany]
  mountOptions: [ro]
  local: {path: /usr/share}
  claimRef: {namespace: shop, name: read-only}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: In, values: [linux]}]}]}}
