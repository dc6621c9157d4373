- name: completions
  steps:
  - spec: {completions: 3, parallelism: 2}
    kubernetes: "[v1 v1] started=2 pods=2"
  - exit: 0
    kubernetes: "[v1 v1 v1:succeeded] started=1 pods=2"
  - exit: 1
    kubernetes: "[v1 v1 v1:failed v1:succeeded] started=1 pods=2"
  - exit: 0
    kubernetes: "[v1 v1:failed v1:succeeded v1:succeeded] started=0 pods=2"
  - exit: 0
    kubernetes: "[v1:failed v1:succeeded v1:succeeded v1:succeeded] started=0 pods=1 Completed"

- name: no completions
  steps:
  - spec: {completions: 0}
    kubernetes: "[] started=0 pods=0 Completed"

- name: work queue
  steps:
  - spec: {parallelism: 3}
    kubernetes: "[v1 v1 v1] started=3 pods=3"
  - exit: 0
    kubernetes: "[v1 v1 v1:succeeded] started=0 pods=3"
  - exit: 1
    kubernetes: "[v1 v1:failed v1:succeeded] started=0 pods=2"
  - exit: 0
    kubernetes: "[v1:failed v1:succeeded v1:succeeded] started=0 pods=1 Completed"

- name: work queue over its limit
  steps:
  - spec: {parallelism: 2, backoffLimit: 0}
    kubernetes: "[v1 v1] started=2 pods=2"
  - exit: 0
    kubernetes: "[v1 v1:succeeded] started=0 pods=2"
  - exit: 1
    kubernetes: "[v1:failed v1:succeeded] started=0 pods=1 BackoffLimitExceeded"

- name: parallelism
  steps:
  - spec: {completions: 3, parallelism: 0}
    kubernetes: "[] started=0 pods=0"
  - spec: {parallelism: 5}
    kubernetes: "[v1 v1 v1] started=3 pods=3"
  - spec: {parallelism: 1}
    kubernetes: "[v1] started=0 pods=3"

- name: backoffLimit
  steps:
  - spec: {backoffLimit: 1}
    kubernetes: "[v1] started=1 pods=1"
  - exit: 1
    kubernetes: "[v1 v1:failed] started=1 pods=1"
  - exit: 1
    kubernetes: "[v1:failed v1:failed] started=0 pods=1 BackoffLimitExceeded"

- name: backoffLimit with an active pod
  steps:
  - spec: {backoffLimit: 0, completions: 2, parallelism: 2}
    kubernetes: "[v1 v1] started=2 pods=2"
  - exit: 1
    kubernetes: "[v1:failed] started=0 pods=2 BackoffLimitExceeded"
    nodelet:    "[v1:failed v1:failed] started=0 pods=2 BackoffLimitExceeded"
    documentedField: backoffLimit

- name: OnFailure
  restartPolicy: OnFailure
  steps:
  - spec: {backoffLimit: 2}
    kubernetes: "[v1] started=1 pods=1"
  - exit: 1
    kubernetes: "[v1] started=0 pods=1"
  - exit: 1
    kubernetes: "[] started=0 pods=1 BackoffLimitExceeded"
    nodelet:    "[v1:failed] started=0 pods=1 BackoffLimitExceeded"
    documentedField: backoffLimit

- name: OnFailure recovers
  restartPolicy: OnFailure
  steps:
  - spec: {backoffLimit: 2}
    kubernetes: "[v1] started=1 pods=1"
  - exit: 1
    kubernetes: "[v1] started=0 pods=1"
  - exit: 0
    kubernetes: "[v1:succeeded] started=0 pods=1 Completed"

- name: init container fails
  restartPolicy: OnFailure
  init: true
  steps:
  - spec: {backoffLimit: 0}
    kubernetes: "[v1:unready] started=1 pods=1"
  - exit: 1
    kubernetes: "[] started=0 pods=1 BackoffLimitExceeded"
    nodelet:    "[v1:failed] started=0 pods=1 BackoffLimitExceeded"
    documentedField: backoffLimit

- name: deadline
  steps:
  - version: v1
    kubernetes: "[v1] started=1 pods=1"
  - spec: {activeDeadlineSeconds: 1}
    kubernetes: "[] started=0 pods=1 DeadlineExceeded"
    nodelet:    "[v1:failed] started=0 pods=1 DeadlineExceeded"
    documentedField: activeDeadlineSeconds

- name: Indexed
  steps:
  - spec: {completionMode: Indexed, completions: 3, parallelism: 2}
    kubernetes: "[0=v1 1=v1] started=2 pods=2"
  - exit: 1
    kubernetes: "[0=v1 0=v1:failed 1=v1] started=1 pods=2"
  - exit: 0
    kubernetes: "[0=v1:failed 0=v1:succeeded 1=v1 2=v1] started=1 pods=2"
  - exit: 0
    kubernetes: "[0=v1:failed 0=v1:succeeded 1=v1:succeeded 2=v1] started=0 pods=2"
  - exit: 0
    kubernetes: "[0=v1:failed 0=v1:succeeded 1=v1:succeeded 2=v1:succeeded] started=0 pods=1 Completed"

- name: Indexed shrinks
  steps:
  - spec: {completionMode: Indexed, completions: 3, parallelism: 3}
    kubernetes: "[0=v1 1=v1 2=v1] started=3 pods=3"
  - exit: 1
    kubernetes: "[0=v1 0=v1:failed 1=v1 2=v1] started=1 pods=3"
  - spec: {completions: 2, parallelism: 2}
    kubernetes: "[0=v1 0=v1:failed 1=v1] started=0 pods=3"

- name: suspend
  steps:
  - spec: {suspend: true, completions: 2, backoffLimit: 0}
    kubernetes: "[] started=0 pods=0"
  - spec: {suspend: false}
    kubernetes: "[v1] started=1 pods=1"
  - exit: 0
    kubernetes: "[v1 v1:succeeded] started=1 pods=1"
  - spec: {suspend: true}
    kubernetes: "[v1:succeeded] started=0 pods=1"
  - spec: {suspend: false}
    kubernetes: "[v1 v1:succeeded] started=1 pods=1"
  - exit: 0
    kubernetes: "[v1:succeeded v1:succeeded] started=0 pods=1 Completed"

- name: replace terminating pods
  steps:
  - spec: {podReplacementPolicy: TerminatingOrFailed}
    kubernetes: "[v1] started=1 pods=1"
  - spec: {suspend: true}
    skipTerminationWait: true
    kubernetes: "[v1:terminating] started=0 pods=1"
  - spec: {suspend: false}
    kubernetes: "[v1] started=1 pods=2"

- name: replace only failed pods
  steps:
  - spec: {podReplacementPolicy: Failed}
    kubernetes: "[v1] started=1 pods=1"
  - spec: {suspend: true}
    skipTerminationWait: true
    kubernetes: "[v1:terminating] started=0 pods=1"
  - spec: {suspend: false}
    kubernetes: "[v1] started=1 pods=1"

- name: time to live
  steps:
  - spec: {ttlSecondsAfterFinished: 3600}
    kubernetes: "[v1] started=1 pods=1"
  - exit: 0
    kubernetes: "[v1:succeeded] started=0 pods=1 Completed"
  - spec: {ttlSecondsAfterFinished: 1}
    kubernetes: "[] started=0 pods=0 Deleted"
    nodelet:    "[] started=0 pods=0 Completed"
    documentedField: ttlSecondsAfterFinished

- name: new template
  steps:
  - version: v1
    kubernetes: "[v1] started=1 pods=1"
  - exit: 0
    kubernetes: "[v1:succeeded] started=0 pods=1 Completed"
  - version: v2
    kubernetes: "[v1:succeeded] started=0 pods=0 Rejected"
    nodelet:    "[v2] started=1 pods=1"
    documentedField: template

- name: deleted pod
  steps:
  - spec: {backoffLimit: 0}
    kubernetes: "[v1] started=1 pods=1"
  - delete: true
    kubernetes: "[] started=0 pods=1 BackoffLimitExceeded"
    nodelet:    "[v1] started=1 pods=2"
    documentedField: backoffLimit
