- name: scale
  steps:
  - spec: {replicas: 2, minReadySeconds: 2}
    kubernetes: "[v1 v1] started=2 available=0 pods=2"
  - spec: {replicas: 3}
    kubernetes: "[v1 v1 v1] started=1 available=2 pods=3"
  - delete: true
    kubernetes: "[v1 v1 v1] started=1 available=2 pods=3"
  - spec: {replicas: 0}
    kubernetes: "[] started=0 available=0 pods=3"

- name: new template
  steps:
  - spec: {replicas: 2}
    kubernetes: "[v1 v1] started=2 available=0 pods=2"
  - version: v2
    kubernetes: "[v1 v1] started=0 available=2 pods=2"
    nodelet:    "[v2 v2] started=2 available=1 pods=2 overlap"
    documentedField: template
  - version: bad
    kubernetes: "[v1 v1] started=0 available=2 pods=2"
    nodelet:    "[bad:unready v2] started=1 available=1 pods=2 overlap"
    documentedField: template
  - version: v2
    kubernetes: "[v1 v1] started=0 available=2 pods=2"
    nodelet:    "[v2 v2] started=1 available=1 pods=2"
    documentedField: template
