# The names and layout of KaiwuDB 1's Kubernetes manual. The simulator reads the member's address from POD_HOST_OF_BINI.
apiVersion: v1
kind: Service
metadata: { name: bini-public, labels: { app: bini } }
spec:
  selector: { app: bini }
  ports:
    - { name: grpc, protocol: TCP, port: 26257, targetPort: grpc }
    - { name: http, protocol: TCP, port: 8080, targetPort: 8080 }
---
apiVersion: v1
kind: Service
metadata: { name: bini, labels: { app: bini } }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: bini }
  ports:
    - { name: grpc, protocol: TCP, port: 26257, targetPort: 26257 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: bini-budget, labels: { app: bini } }
spec: { maxUnavailable: 1, selector: { matchLabels: { app: bini } } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: bini }
spec:
  serviceName: bini
  replicas: 3
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: bini } }
  template:
    metadata: { labels: { app: bini } }
    spec:
      terminationGracePeriodSeconds: 60
      containers:
        - name: bini
          image: bini:release2.0
          ports:
            - { name: grpc, protocol: TCP, containerPort: 26257 }
            - { name: http, protocol: TCP, containerPort: 8080 }
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_HOST_OF_BINI, value: "$(POD_NAME).bini.tsdb.svc.cluster.local" }
          command:
            - /bin/bash
            - -ecx
            - exec /bini/bini start --logtostderr --insecure --advertise-host $(hostname -f) --http-addr 0.0.0.0
              --join bini-0.bini,bini-1.bini,bini-2.bini --cache 25% --max-sql-memory 25% --attrs=ssd
          volumeMounts:
            - { name: datadir, mountPath: /bini/bini-data }
  volumeClaimTemplates:
    - metadata: { name: datadir }
      spec: { accessModes: [ReadWriteOnce], storageClassName: standard, resources: { requests: { storage: 10Gi } } }
