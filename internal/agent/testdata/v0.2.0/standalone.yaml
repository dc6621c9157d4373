--- # always.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: always, namespace: shop, annotations: {}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: always}}
  template:
    metadata: {labels: {app: always}}
    spec: {containers: [{name: main, image: "app:latest"}]}
--- # data.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: data, namespace: shop, annotations: {}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: data}}
  template:
    metadata: {labels: {app: data}}
    spec: {containers: [{name: main, image: "app:1", volumeMounts: [{name: claim, mountPath: /data}, {name: device, mountPath: /device}]}], volumes: [{name: claim, persistentVolumeClaim: {claimName: data}}, {name: device, hostPath: {path: /dev/null}}]}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, namespace: shop}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: data, namespace: shop}, spec: {selector: {app: data}, ports: [{port: 80}]}}
--- # held.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: held, namespace: shop, annotations: {nodelet.dev/on-failure: Hold}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: held}}
  template:
    metadata: {labels: {app: held}}
    spec: {containers: [{name: main, image: "app:bad"}]}
--- # init.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: init, namespace: shop, annotations: {}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: init}}
  template:
    metadata: {labels: {app: init}}
    spec: {containers: [{name: main, image: "app:2"}], initContainers: [{name: init, image: "task:1"}]}
--- # overlapping.yaml
apiVersion: batch/v1
kind: CronJob
metadata: {name: overlapping, namespace: shop}
spec: {schedule: "*/5 * * * *", concurrencyPolicy: Forbid, jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:slow"}]}}}}}
--- # restored.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: restored, namespace: shop, annotations: {}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: restored}}
  template:
    metadata: {labels: {app: restored}}
    spec: {containers: [{name: main, image: "app:bad"}]}
--- # settled.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: settled, namespace: shop, annotations: {}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: settled}}
  template:
    metadata: {labels: {app: settled}}
    spec: {containers: [{name: main, image: "app:2"}]}
--- # side.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: side, namespace: shop, annotations: {}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: side}}
  template:
    metadata: {labels: {app: side}}
    spec: {containers: [{name: main, image: "app:1"}]}
---
{apiVersion: apps.kruise.io/v1alpha1, kind: SidecarSet, metadata: {name: side}, spec: {selector: {matchLabels: {app: side}}, containers: [{name: side, image: "side:2"}]}}
--- # trial.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: trial, namespace: shop, annotations: {}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: trial}}
  template:
    metadata: {labels: {app: trial}}
    spec: {containers: [{name: main, image: "app:2"}]}
--- # undone.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: undone, namespace: shop, annotations: {}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: undone}}
  template:
    metadata: {labels: {app: undone}}
    spec: {containers: [{name: main, image: "app:1"}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: undone-pre, namespace: shop, annotations: {helm.sh/hook: "pre-install,pre-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:1"}]}}}
--- # upgraded.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: upgraded, namespace: shop, annotations: {}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: upgraded}}
  template:
    metadata: {labels: {app: upgraded}}
    spec: {containers: [{name: main, image: "app:2"}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: upgraded-install, namespace: shop, annotations: {helm.sh/hook: "pre-install"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:1"}]}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: upgraded-pre, namespace: shop, annotations: {helm.sh/hook: "pre-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:2"}]}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: upgraded-post, namespace: shop, annotations: {helm.sh/hook: "post-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:2"}]}}}
--- # values.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: values, namespace: shop, annotations: {}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: values}}
  template:
    metadata: {labels: {app: values}}
    spec: {containers: [{name: main, image: "app:1", envFrom: [{configMapRef: {name: values}}, {secretRef: {name: values}}]}]}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: values, namespace: shop}, data: {COLOR: blue}}
---
{apiVersion: v1, kind: Secret, metadata: {name: values, namespace: shop, annotations: {helm.sh/resource-policy: keep}}, stringData: {WORD: example}}
--- # vpn.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: vpn, namespace: shop, annotations: {}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: vpn}}
  template:
    metadata: {labels: {app: vpn}}
    spec: {containers: [{name: main, image: "app:2", securityContext: {capabilities: {add: [NET_ADMIN]}}}]}
