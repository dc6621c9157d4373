# A database with a claim, a Job that populates it, and a nightly backup at 03:00. The Job
# connects to the database through the Service `stock`.
#
# `nodelet status` shows the Job as Completed; it does not run again.
# `nodelet status cronjob/backup` shows the next backup. Deleting this file keeps the data:
# see `nodelet help storage`.
apiVersion: v1
kind: Service
metadata:
  name: stock
spec:
  selector:
    app: stock
  ports:
  - port: 80
    targetPort: http
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: stock
data:
  item: |
    #!/bin/sh
    # "item?apples" prints how many there are, and stores what is posted.
    file=/data/$(basename "$QUERY_STRING")
    if [ "$REQUEST_METHOD" = POST ]; then head -c "$CONTENT_LENGTH" > "$file"; fi
    printf 'Content-Type: text/plain\r\n\r\n'
    cat "$file"
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: stock
spec:
  serviceName: stock
  selector:
    matchLabels:
      app: stock
  template:
    metadata:
      labels:
        app: stock
    spec:
      terminationGracePeriodSeconds: 2
      containers:
      - name: server
        image: busybox:1.37
        command: ["httpd", "-f", "-p", "8080", "-h", "/www"]
        ports:
        - name: http
          containerPort: 8080
        readinessProbe:
          tcpSocket:
            port: http
          periodSeconds: 2
        volumeMounts:
        - name: data
          mountPath: /data
        - name: programs
          mountPath: /www/cgi-bin
      volumes:
      - name: programs
        configMap:
          name: stock
          defaultMode: 0755
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes: ["ReadWriteOnce"]
      resources:
        requests:
          storage: 1Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: fill
spec:
  template:
    spec:
      restartPolicy: OnFailure
      containers:
      - name: fill
        image: busybox:1.37
        command:
        - sh
        - -ec
        - |
          wget -q -O - --post-data 12 "http://stock/cgi-bin/item?apples"
          wget -q -O - --post-data 30 "http://stock/cgi-bin/item?pears"
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: backup
spec:
  schedule: "0 3 * * *"
  startingDeadlineSeconds: 21600 # a missed backup can start until 09:00
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: OnFailure
          containers:
          - name: backup
            image: busybox:1.37
            command: ["sh", "-c", "tar -czf /backup/stock-$(date +%F).tar.gz -C /data . && ls /backup"]
            volumeMounts:
            - name: data
              mountPath: /data
              readOnly: true
            - name: backup
              mountPath: /backup
          volumes:
          - name: data
            persistentVolumeClaim:
              claimName: data-stock-0
          - name: backup
            persistentVolumeClaim:
              claimName: backup
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: backup
spec:
  accessModes: ["ReadWriteOnce"]
  resources:
    requests:
      storage: 5Gi
