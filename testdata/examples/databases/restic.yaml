# Saves the SQLite database app.db and the other files of the claim notes every night. See nodelet help backup.
apiVersion: v1
kind: Secret
metadata: {name: restic}
stringData: {RESTIC_REPOSITORY: /repository, RESTIC_PASSWORD: change-me}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: notes-backup}
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 3600
      backoffLimit: 0
      template:
        spec:
          restartPolicy: Never
          initContainers:
          - name: copy
            image: alpine/sqlite:3.51.2
            command:
            - sh
            - -ec
            - |
              test -f /data/app.db # or sqlite3 would create an empty database
              # Without the transaction, each write of the application would restart the copy.
              sqlite3 -bail -cmd '.timeout 30000' /data/app.db 'begin; select count(*) from sqlite_master' '.backup /dump/app.db'
              chown $(stat -c %u:%g /data/app.db) /dump/app.db
              chmod $(stat -c %a /data/app.db) /dump/app.db
            volumeMounts:
            - {name: data, mountPath: /data} # SQLite cannot open a closed WAL database on a read-only mount
            - {name: dump, mountPath: /dump}
          containers:
          - name: restic
            image: restic/restic:0.18.1
            envFrom: [{secretRef: {name: restic}}]
            command:
            - sh
            - -ec
            - |
              restic cat config > /dev/null 2>&1 || restic init
              restic unlock # removes the lock of an interrupted run, once that lock is 30 minutes old
              restic backup --host notes --exclude /data/app.db --exclude '/data/app.db-*' /data /dump
              restic forget --host notes --keep-within 2d --keep-daily 7 --keep-weekly 8 --prune
            volumeMounts:
            - {name: data, mountPath: /data, readOnly: true}
            - {name: dump, mountPath: /dump}
            - {name: repository, mountPath: /repository}
          volumes:
          - {name: data, persistentVolumeClaim: {claimName: notes}}
          - {name: dump, emptyDir: {}}
          - {name: repository, hostPath: {path: /srv/restic, type: Directory}}
