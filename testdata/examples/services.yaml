# A web front end connects to its store by Service name. Each Service routes traffic to the
# ready pods that it selects.
#
# `nodelet services` shows the addresses. `curl http://MACHINE:30080/cgi-bin/stock` prints
# the store's response. MACHINE is an address of this machine other than localhost.
apiVersion: v1
kind: Service
metadata:
  name: store
spec:
  selector:
    app: store
  ports:
  - port: 80
    targetPort: http
---
apiVersion: v1
kind: Pod
metadata:
  name: store
  labels:
    app: store
spec:
  terminationGracePeriodSeconds: 2
  containers:
  - name: store
    image: busybox:1.37
    command: ["sh", "-c", "mkdir -p /www && echo 42 apples > /www/index.html && exec httpd -f -p 8080 -h /www"]
    ports:
    - name: http
      containerPort: 8080
    readinessProbe:
      httpGet:
        path: /
        port: http
      periodSeconds: 2
---
apiVersion: v1
kind: Service
metadata:
  name: front
spec:
  type: NodePort
  selector:
    app: front
  ports:
  - port: 80
    targetPort: http
    nodePort: 30080
---
apiVersion: v1
kind: Pod
metadata:
  name: front
  labels:
    app: front
spec:
  terminationGracePeriodSeconds: 2
  containers:
  - name: front
    image: busybox:1.37
    command:
    - sh
    - -c
    - |
      mkdir -p /www/cgi-bin
      cat > /www/cgi-bin/stock << 'END'
      #!/bin/sh
      stock=$(wget -q -O - http://store) || exit 1
      printf 'Content-Type: text/plain\r\n\r\nIn stock: %s\n' "$stock"
      END
      chmod +x /www/cgi-bin/stock
      exec httpd -f -p 8080 -h /www
    ports:
    - name: http
      containerPort: 8080
    readinessProbe:
      httpGet:
        path: /cgi-bin/stock
        port: http
      periodSeconds: 2
      timeoutSeconds: 5
