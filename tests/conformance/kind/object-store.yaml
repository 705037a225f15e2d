# A temporary S3 server for the backup scenarios. Its keys are public, and its data is deleted with the pod.
#
# The server is rclone, because Docker Hub no longer serves MinIO's images.
apiVersion: v1
kind: Namespace
metadata:
  name: object-store
---
apiVersion: v1
kind: Service
metadata:
  name: s3
  namespace: object-store
spec:
  # Headless, because the test nodes run without kube-proxy.
  clusterIP: None
  selector: { app: s3 }
  ports:
    - { name: s3, port: 9000 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: s3
  namespace: object-store
spec:
  serviceName: s3
  selector:
    matchLabels: { app: s3 }
  template:
    metadata:
      labels: { app: s3 }
    spec:
      automountServiceAccountToken: false
      securityContext: { runAsUser: 65532, runAsGroup: 65532 }
      containers:
        - name: rclone
          image: docker.io/rclone/rclone:1.73.3
          command: [/usr/local/bin/rclone]
          args: [serve, s3, /buckets, "--addr=:9000", "--auth-key=conformance,not-a-secret", --config=/dev/null]
          readinessProbe:
            tcpSocket: { port: 9000 }
            periodSeconds: 2
          resources:
            requests: { cpu: 50m, memory: 64Mi }
            limits: { memory: 512Mi }
          volumeMounts:
            # rclone serves each directory as a bucket.
            - { name: backups, mountPath: /buckets/backups }
      volumes:
        - { name: backups, emptyDir: {} }
