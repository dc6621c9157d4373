- name: variables
  labels: {app: shop}
  annotations: {note: "two words"}
  spec:
    hostname: host
    hostAliases: [{ip: 192.0.2.9, hostnames: [alias, second-alias]}]
    volumes:
    - name: downward
      downwardAPI:
        items:
        - {path: labels, fieldRef: {fieldPath: metadata.labels}}
        - {path: note, fieldRef: {fieldPath: "metadata.annotations['note']"}}
        - {path: memory, resourceFieldRef: {containerName: resources, resource: limits.memory, divisor: 1Mi}}
    containers:
    - name: references
      env:
      - {name: A, value: a}
      - {name: EARLIER, value: $(A)}
      - {name: LATER, value: $(Z)}
      - {name: ESCAPED, value: $$(A)}
      - {name: DOLLARS, value: a$$b$c$}
      - {name: OPEN, value: $(A}
      - {name: Z, value: z}
      args: ['env | grep -E "^(EARLIER|LATER|ESCAPED|DOLLARS|OPEN)=" | sort']
    - name: repeated-name
      env: [{name: A, value: first}, {name: B, value: $(A)}, {name: A, value: $(A)-second}]
      args: [echo $A $B]
    - name: image-variable
      env: [{name: PATH, value: "$(PATH):/bin"}]
      args: [echo $PATH]
    - name: command
      env: [{name: A, value: a}, {name: PROGRAM, value: echo}]
      command: [$(PROGRAM), $(A), $$(A)]
      args: [$(A)$(A), $(UNDEFINED), $A, "", $$$$]
    - {name: missing-program, command: [/missing]}
    - name: from-config-map
      envFrom: [{configMapRef: {name: variables}, prefix: X_}]
      args: ['tr "\0\n" "\n~" < /proc/1/environ | grep ^X_ | sort; :']
    - name: precedence
      envFrom: [{configMapRef: {name: variables}}, {secretRef: {name: variables}}]
      env: [{name: BEFORE, value: $(SHAPE)}, {name: SHAPE, value: square}]
      args: [echo $COLOR $BEFORE $SHAPE $PASSWORD $REFERENCE]
    - name: keys
      env:
      - {name: A, valueFrom: {configMapKeyRef: {name: variables, key: REFERENCE}}}
      - {name: B, valueFrom: {secretKeyRef: {name: variables, key: PASSWORD}}}
      - {name: C, value: $(B)}
      args: [echo $A $B $C]
    - name: optional
      envFrom: [{secretRef: {name: missing, optional: true}}]
      env:
      - {name: A, value: default}
      - {name: A, valueFrom: {configMapKeyRef: {name: variables, key: missing, optional: true}}}
      - {name: B, valueFrom: {secretKeyRef: {name: missing, key: missing, optional: true}}}
      - {name: C, value: $(B)}
      args: ['echo $A ${B-unset} $C']
    - {name: missing-key, env: [{name: A, valueFrom: {secretKeyRef: {name: tls, key: missing}}}], args: [echo started]}
    - {name: missing-object, envFrom: [{configMapRef: {name: missing}}], args: [echo started]}
    - {name: binary-key, env: [{name: A, valueFrom: {configMapKeyRef: {name: settings, key: binary}}}], args: [echo started]}
    - {name: binary-data, envFrom: [{configMapRef: {name: settings}}], args: ['echo ${binary-unset}']}
    - name: fields
      env:
      - {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
      - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
      - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
      - {name: ACCOUNT, valueFrom: {fieldRef: {fieldPath: spec.serviceAccountName}}}
      - {name: LABEL, valueFrom: {fieldRef: {fieldPath: "metadata.labels['app']"}}}
      - {name: MISSING, valueFrom: {fieldRef: {fieldPath: "metadata.labels['missing']"}}}
      - {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
      args: ['echo $NAME $NAMESPACE $NODE $ACCOUNT $LABEL "[${MISSING-unset}]"; [ "$IP" = "$(hostname -i)" ] && echo own address']
    - name: resources
      resources: {limits: {cpu: 1500m, memory: 100M}, requests: {cpu: 10m}}
      env:
      - {name: CPUS, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
      - {name: MILLICORES, valueFrom: {resourceFieldRef: {resource: requests.cpu, divisor: 1m}}}
      - {name: MEMORY, valueFrom: {resourceFieldRef: {resource: requests.memory}}}
      - {name: OTHER, valueFrom: {resourceFieldRef: {containerName: fields, resource: requests.memory}}}
      args: [echo $CPUS $MILLICORES $MEMORY $OTHER]
    - {name: downward-files, volumeMounts: [{name: downward, mountPath: /d}], args: [show /d/labels /d/note /d/memory]}
    - {name: host-names, args: ['echo $HOSTNAME $(hostname); grep -w -e alias -e localhost /etc/hosts | xargs']}
    - name: api-access
      args: ['echo port ${KUBERNETES_SERVICE_PORT-unset}; ls /var/run/secrets/kubernetes.io/serviceaccount 2>/dev/null | xargs']
  differences:
    api-access:
      result: port unset; exit 0
      reason: Pods get access to the read-only API only if the configuration enables it.
      standaloneOnly: true

- name: pod-level-limits
  spec:
    resources: {limits: {cpu: 500m, memory: 64Mi}}
    containers:
    - {name: class, env: [{name: MEMORY, valueFrom: {resourceFieldRef: {resource: limits.memory}}}], args: [echo $MEMORY]}
  differences:
    class:
      result: 67108864; exit 0; Burstable
      reason: The API server copies pod-level limits to the requests. That would reserve resources, and could stop pods that run.
      standaloneOnly: true
