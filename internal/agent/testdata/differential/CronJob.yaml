- name: Allow
  steps:
  - spec: {concurrencyPolicy: Allow}
    kubernetes: "[] started=0"
  - due: true
    kubernetes: "[v1] started=1"
  - version: v2
    kubernetes: "[v1] started=0"
  - due: true
    kubernetes: "[v1 v2] started=1"
  - exit: 0
    kubernetes: "[v1:succeeded v2] started=0"

- name: Forbid
  steps:
  - spec: {concurrencyPolicy: Forbid}
    kubernetes: "[] started=0"
  - due: true
    kubernetes: "[v1] started=1"
  - due: true
    kubernetes: "[v1] started=0"
  - exit: 0
    kubernetes: "[v1 v1:succeeded] started=1"
  - due: true
    kubernetes: "[v1 v1:succeeded] started=0"
  - exit: 1
    kubernetes: "[v1 v1:failed v1:succeeded] started=1"

- name: Replace
  steps:
  - spec: {concurrencyPolicy: Replace}
    kubernetes: "[] started=0"
  - due: true
    kubernetes: "[v1] started=1"
  - due: true
    version: v2
    kubernetes: "[v2] started=1"
  - exit: 1
    kubernetes: "[v2:failed] started=0"

- name: suspend
  steps:
  - spec: {suspend: true}
    kubernetes: "[] started=0"
  - due: true
    kubernetes: "[] started=0"
  - spec: {suspend: false}
    kubernetes: "[v1] started=1"
  - spec: {suspend: true}
    kubernetes: "[v1] started=0"

- name: missed run
  steps:
  - version: v1
    kubernetes: "[] started=0"
  - missed: true
    kubernetes: "[v1] started=1"

- name: within the starting deadline
  steps:
  - spec: {startingDeadlineSeconds: 3600}
    kubernetes: "[] started=0"
  - missed: true
    kubernetes: "[v1] started=1"

- name: past the starting deadline
  steps:
  - spec: {startingDeadlineSeconds: 60}
    kubernetes: "[] started=0"
  - missed: true
    kubernetes: "[] started=0"

- name: successful history
  steps:
  - spec: {successfulJobsHistoryLimit: 1}
    kubernetes: "[] started=0"
  - due: true
    kubernetes: "[v1] started=1"
  - exit: 0
    kubernetes: "[v1:succeeded] started=0"
  - due: true
    version: v2
    kubernetes: "[v1:succeeded v2] started=1"
  - exit: 0
    kubernetes: "[v2:succeeded] started=0"

- name: failed history
  steps:
  - spec: {failedJobsHistoryLimit: 1}
    kubernetes: "[] started=0"
  - due: true
    kubernetes: "[v1] started=1"
  - exit: 1
    kubernetes: "[v1:failed] started=0"
  - due: true
    version: v2
    kubernetes: "[v1:failed v2] started=1"
  - exit: 1
    kubernetes: "[v2:failed] started=0"
  - spec: {failedJobsHistoryLimit: 0}
    kubernetes: "[] started=0"
