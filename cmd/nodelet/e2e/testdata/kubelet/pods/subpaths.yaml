- name: subpaths
  spec:
    volumes:
    - {name: settings, configMap: {name: settings}}
    - {name: lacks-key, configMap: {name: settings}}
    - {name: lacks-secret-key, secret: {secretName: tls}}
    - {name: optional, configMap: {name: missing, optional: true}}
    - {name: items, configMap: {name: settings, items: [{key: app.conf, path: conf.d/a.conf}, {key: other.conf, path: b.conf}]}}
    - {name: edited, configMap: {name: edited}}
    - {name: scratch, emptyDir: {}}
    - {name: host, hostPath: {path: OUT/directory}}
    - {name: claim, persistentVolumeClaim: {claimName: data}}
    initContainers:
    - name: prepare
      volumeMounts: [{name: scratch, mountPath: /s}]
      args: ['cd /s; mkdir real; echo content > real/file; ln -s real inside; ln -s /etc outside; ln -s ../.. above; ln -s nowhere dangling']
    containers:
    - name: key
      volumeMounts: [{name: settings, mountPath: /etc/app.conf, subPath: app.conf}]
      args: [show /etc/app.conf /etc/version; write /etc/app.conf]
    - name: key-on-file-of-image
      volumeMounts: [{name: settings, mountPath: /etc/version, subPath: ./app.conf}]
      args: [show /etc/version]
    - name: key-on-directory-of-image
      volumeMounts: [{name: settings, mountPath: /home, subPath: app.conf}]
      args: [show /home]
    - name: directory-of-items
      volumeMounts: [{name: items, mountPath: /app, subPath: conf.d}]
      args: [list /app]
    - name: missing-key
      volumeMounts: [{name: lacks-key, mountPath: /app.conf, subPath: missing}]
      args: [test -d /app.conf && list /app.conf; write /app.conf/x]
    - name: missing-secret-key
      volumeMounts: [{name: lacks-secret-key, mountPath: /key, subPath: missing}]
      args: [test -d /key && list /key]
    - name: missing-optional-object
      volumeMounts: [{name: optional, mountPath: /app.conf, subPath: app.conf}]
      args: [test -d /app.conf && list /app.conf]
    - name: not-updated
      volumeMounts: [{name: edited, mountPath: /whole}, {name: edited, mountPath: /app.conf, subPath: app.conf}]
      args: [await_edit /whole/version; show /app.conf /whole/app.conf]
    - name: created-in-empty-dir
      volumeMounts: [{name: scratch, mountPath: /s}, {name: scratch, mountPath: /sub, subPath: a/b/}]
      args: [modes /s/a /sub]
    - name: created-in-host-path
      volumeMounts: [{name: host, mountPath: /sub, subPath: created}]
      args: [modes /sub]
    - name: created-in-read-only-claim
      volumeMounts: [{name: claim, mountPath: /sub, subPath: created, readOnly: true}]
      args: [modes /sub; write /sub/x]
    - name: file-of-init-container
      volumeMounts: [{name: scratch, mountPath: /file, subPath: real/file}]
      args: [show /file; write /file]
    - {name: link-inside, volumeMounts: [{name: scratch, mountPath: /sub, subPath: inside}], args: [list /sub]}
    - {name: link-outside, volumeMounts: [{name: scratch, mountPath: /sub, subPath: outside}], args: [echo started]}
    - {name: link-above, volumeMounts: [{name: scratch, mountPath: /sub, subPath: above}], args: [echo started]}
    - {name: link-dangling, volumeMounts: [{name: scratch, mountPath: /sub, subPath: dangling}], args: [echo started]}
    - name: expression
      env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
      volumeMounts: [{name: scratch, mountPath: /s}, {name: scratch, mountPath: /sub, subPathExpr: logs/$(POD)}]
      args: [list /s/logs]
    - {name: expression-undefined, volumeMounts: [{name: scratch, mountPath: /sub, subPathExpr: $(UNDEFINED)}], args: [echo started]}
    - name: expression-empty
      env: [{name: EMPTY, value: ""}]
      volumeMounts: [{name: scratch, mountPath: /sub, subPathExpr: a/$(EMPTY)}]
      args: [echo started]
  differences:
    missing-key: &waits
      result: does not start
      reason: A local pod waits for a required key, because its program would silently run with its defaults.
      standaloneOnly: true
    missing-secret-key: *waits
    expression-empty:
      result: started; exit 0
      reason: The kubelet treats an empty variable as undefined. That would stop pods that run.
